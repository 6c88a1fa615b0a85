- { op: add, path: /spec/template/spec/containers/0/args/-, value: --objstore.config-file=/run/bucket/objstore.yml }
- { op: add, path: /spec/template/spec/containers/0/args/-, value: --storage.tsdb.retention.time=3d }
- { op: add, path: /spec/template/spec/containers/0/volumeMounts/-, value: { name: bucket, mountPath: /run/bucket, readOnly: true } }
- { op: add, path: /spec/template/spec/volumes/-, value: { name: bucket, secret: { secretName: tocsin-bucket, defaultMode: 288 } } }
# The volume also holds a cache of the bucket, which takes up to 10 GiB.
- { op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 50Gi }
