- { op: add, path: /spec/template/spec/containers/0/args/-, value: --storage.tsdb.path=/data/samples }
# This is 80% of the volume. Change both together.
- { op: add, path: /spec/template/spec/containers/0/args/-, value: --storage.tsdb.retention.size=16384Mi }
# A replica queries its peers for the samples that it missed while it was down.
- { op: add, path: /spec/template/spec/containers/0/args/-, value: "--grpc-address=0.0.0.0:10901" }
- { op: add, path: /spec/template/spec/containers/0/args/-, value: --query.replica-label=replica }
- { op: add, path: /spec/template/spec/containers/0/ports/-, value: { name: grpc, containerPort: 10901 } }
- { op: add, path: /spec/template/spec/containers/0/env/-, value: { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } } }
- { op: replace, path: /spec/template/spec/containers/0/resources, value: { requests: { cpu: 100m, memory: 512Mi }, limits: { memory: 2Gi } } }
- { op: add, path: /spec/template/spec/automountServiceAccountToken, value: true }
- { op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300 }
- { op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 20Gi }
