groups:
  - name: up
    rules: [{ alert: Down, expr: up == 0, for: 5m }]
