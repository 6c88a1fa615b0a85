apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tocsin
  labels:
    app.kubernetes.io/name: tocsin
spec:
  serviceName: tocsin-mesh
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10 # A new replica waits for gossip to settle before it notifies.
  selector:
    matchLabels:
      app.kubernetes.io/name: tocsin
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tocsin
    spec:
      serviceAccountName: tocsin
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: tocsin
      containers:
      - name: tocsin
        image: tocsin:0.1.0
        imagePullPolicy: IfNotPresent
        args:
        - --config.file=/etc/tocsin/tocsin.yml
        - --storage.path=/data
        - --web.listen-address=:9093
        - --cluster.listen-address=[$(POD_IP)]:9094
        - --cluster.advertise-address=[$(POD_IP)]:9094
        - --cluster.peer=tocsin-0.tocsin-mesh:9094
        - --cluster.peer=tocsin-1.tocsin-mesh:9094
        - --cluster.peer=tocsin-2.tocsin-mesh:9094
        - --cluster.reconnect-timeout=5m
        - --cluster.secret-key-file=/run/keys/gossip.keys
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        ports:
        - name: web
          containerPort: 9093
        - name: mesh-tcp
          containerPort: 9094
          protocol: TCP
        - name: mesh-udp
          containerPort: 9094
          protocol: UDP
        livenessProbe:
          httpGet:
            path: /-/healthy
            port: web
          failureThreshold: 10
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /-/ready
            port: web
          initialDelaySeconds: 1
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          requests:
            cpu: 10m
            memory: 32Mi
          limits:
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: config
          mountPath: /etc/tocsin
        - name: keys
          mountPath: /run/keys
          readOnly: true
        - name: data
          mountPath: /data
      volumes:
      - name: config
        configMap:
          name: tocsin-config
      - name: keys
        secret:
          secretName: tocsin-keys
          defaultMode: 288
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Gi
