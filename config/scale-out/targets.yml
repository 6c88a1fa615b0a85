# The targets of all shards.

# These are the four replicas of the example.
- targets: [127.0.0.10:9090, 127.0.0.11:9090, 127.0.0.20:9090, 127.0.0.21:9090]

# Nothing listens on these addresses, so the alerts of the example fire.
- targets: [127.0.0.1:9101, 127.0.0.1:9102, 127.0.0.1:9103, 127.0.0.1:9104, 127.0.0.1:9105]
