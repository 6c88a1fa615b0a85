# The targets and rules of shard 1. The files of the shards differ only in the `keep` step.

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
    regex: "1"

rule_files:
- shard-rules.yml
