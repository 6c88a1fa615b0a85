{{- /* Rejects combinations of values that values.schema.json cannot describe. This file creates no object. */}}
{{- $web := .Values.webConfig }}

{{- if not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name) }}
{{- fail "The release name must start with a letter and must not contain a dot, because it names services." }}
{{- end }}
{{- if eq .Values.server.replicaLabel "shard" }}
{{- fail "server.replicaLabel must not be shard, because that label holds the number of the shard." }}
{{- end }}

{{- if not .Values.server.enabled }}
{{- range list "scrape_configs" "scrape_config_files" "rule_files" "alerting" "remote_write" "remote_read" "otlp" "storage" }}
{{- if hasKey $.Values.config . }}
{{- fail (printf "config.%s needs server.enabled=true." .) }}
{{- end }}
{{- end }}
{{- if or (gt (int .Values.shards) 1) (include "tocsin.hasQuery" .) }}
{{- fail "shards, bucket, query and ruler need server.enabled=true." }}
{{- end }}
{{- end }}

{{- if and (gt (int .Values.shards) 1) .Values.config.scrape_config_files }}
{{- fail "config.scrape_config_files cannot be divided among shards. Move the jobs to config.scrape_configs." }}
{{- end }}
{{- if hasKey .Values.files "tocsin.yml" }}
{{- fail "files must not contain tocsin.yml. Put the configuration into the value config." }}
{{- end }}
{{- if and .Values.server.enabled (not .Values.config.rule_files) }}
{{- range $name, $text := .Values.files }}
{{- if and (regexMatch `\.ya?ml$` $name) (regexMatch `(?m)^groups:` (toString $text)) (not (regexMatch `^rules-.*\.yml$` $name)) }}
{{- fail (printf "files: the rules in %s would not be loaded. Name the file rules-*.yml, or list it in config.rule_files." $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if $web.tls_server_config }}
{{- fail "webConfig.tls_server_config is not supported, because the chart's probes and jobs use HTTP. Terminate TLS at an ingress." }}
{{- end }}
{{- if and $web.basic_auth_users (not (include "tocsin.hasRoles" .)) }}
{{- fail "webConfig.basic_auth_users needs webConfig.access_control.users, which gives each user its roles." }}
{{- end }}
{{- if and (include "tocsin.hasRoles" .) .Values.keysSecret (not .Values.keysSecretTokenSha256) }}
{{- fail "keysSecretTokenSha256 is required when keysSecret and webConfig.access_control are both set." }}
{{- end }}
{{- if and (include "tocsin.hasQuery" .) (not (include "tocsin.grpcPermitted" .)) }}
{{- fail "webConfig.access_control.grpc.trusted_addresses must list the pod network, or the queriers cannot read from the servers." }}
{{- end }}
{{- if and .Values.ingress.enabled (not .Values.ingress.hosts) }}
{{- fail "ingress.enabled needs at least one entry in ingress.hosts." }}
{{- end }}
