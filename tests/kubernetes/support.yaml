# The pods that surround a release under test. They run the BusyBox of the tocsin image, so the
# cluster needs no other image. release_lib.py replaces IMAGE.
apiVersion: v1
kind: ConfigMap
metadata: { name: support }
data:
  # The CGI program of the webhook receiver. It stores each notification in a file of its own.
  notify: |
    #!/bin/sh
    file=$(mktemp /tmp/partial-XXXXXX)
    head -c "$CONTENT_LENGTH" >"$file"
    mv "$file" "/tmp/notification-${file#*-}"
    printf 'Content-Type: text/plain\r\n\r\n'

  # stream HOST... sends a new alert to every host each two seconds, until /tmp/stop exists. It
  # repeats an alert until a replica has accepted it.
  stream: |
    #!/bin/sh
    id=0
    until [ -e /tmp/stop ]; do
      for host; do
        timeout 2 wget -q -O /dev/null --header 'Content-Type: application/json' \
          --post-data "[{\"labels\": {\"alertname\": \"Stream\", \"id\": \"$id\"}}]" \
          "http://$host:9093/api/v2/alerts" && echo "$id" >>/tmp/accepted &
      done
      sleep 2
      wait
      ! grep -qx "$id" /tmp/accepted || id=$((id + 1))
    done
    touch /tmp/stopped

  # flood HOST... sends 51,200 alerts of about 900 bytes to every host and ignores the errors.
  flood: |
    #!/bin/sh
    for batch in $(seq 200); do
      awk -v batch="$batch" 'BEGIN {
        for (i = 0; i < 256; i++)
          printf "%s{\"labels\": {\"alertname\": \"Flood\", \"n\": \"%d-%d\"}, \"annotations\": {\"text\": \"%0800d\"}}", i ? "," : "[", batch, i, i
        print "]"
      }' >/tmp/batch
      for host; do
        timeout 10 wget -q -O /dev/null --header 'Content-Type: application/json' --post-file /tmp/batch "http://$host:9093/api/v2/alerts" &
      done
      wait
    done 2>/dev/null
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  labels: { app: client }
spec:
  terminationGracePeriodSeconds: 1
  securityContext: { runAsNonRoot: true, runAsUser: 65534, seccompProfile: { type: RuntimeDefault } }
  containers:
  - name: client
    image: IMAGE
    command: [/bin/httpd, -f, -p, "8080", -h, /srv]
    resources: { requests: { cpu: 100m } }
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
    volumeMounts: [{ name: support, mountPath: /srv/cgi-bin }]
  volumes: [{ name: support, configMap: { name: support, defaultMode: 365 } }]
---
apiVersion: v1
kind: Service
metadata: { name: client }
spec:
  selector: { app: client }
  ports: [{ port: 8080 }]
---
# The sample application. Its pod and its service expose separate files, so that one can be broken.
apiVersion: v1
kind: Pod
metadata:
  name: shop
  labels: { app: shop }
  annotations: { prometheus.io/scrape: "true", prometheus.io/port: "8080", prometheus.io/path: /pod.txt }
spec:
  terminationGracePeriodSeconds: 1
  securityContext: { runAsNonRoot: true, runAsUser: 65534, seccompProfile: { type: RuntimeDefault } }
  containers:
  - name: shop
    image: IMAGE
    command: [/bin/sh, -c, "echo 'shop_orders_total 1' | tee /tmp/pod.txt >/tmp/service.txt; exec httpd -f -p 8080 -h /tmp"]
    resources: { requests: { cpu: 50m } }
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  annotations: { prometheus.io/scrape: "true", prometheus.io/path: /service.txt }
spec:
  selector: { app: shop }
  ports: [{ port: 80, targetPort: 8080 }]
