auth:
  hmac_secret_key_file: beta-agents.key
proxy_auth:
  hmac_secret_key_file: beta-clients.key
domains:
- beta.localhost
claims:
  ports:
  - '14366'
