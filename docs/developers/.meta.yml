# These pages would displace the answers to operators' questions.
search:
  exclude: true
