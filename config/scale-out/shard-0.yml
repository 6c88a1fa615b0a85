# The targets and rules of shard 0. The files of the shards differ only in the `keep` step.

scrape_configs:
- job_name: example
  file_sd_configs:
  - files: [targets.yml]

  # Every shard discovers all targets and keeps its own. End the relabeling of each job with these
  # two steps. __param_target spreads the probes of one blackbox exporter over the shards.
  relabel_configs:
  - action: hashmod
    source_labels: [__address__, __param_target]
    modulus: 2  # The number of shards.
    target_label: __tmp_shard
  - action: keep
    source_labels: [__tmp_shard]
    regex: "0"

rule_files:
- shard-rules.yml

alerting:
  # An alert keeps its labels when its target moves to another shard. --query.replica-label removes
  # the name of the replica.
  alert_relabel_configs:
  - {source_labels: [shard], regex: "0", target_label: shard, replacement: ""}
  - {source_labels: [cluster], regex: 'main-\d+', target_label: cluster, replacement: main}  # For remote write.
