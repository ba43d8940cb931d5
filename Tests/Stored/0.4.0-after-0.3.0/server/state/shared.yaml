endpoints:
  - "match=ada&access.allow=127.0.0.2/32"
