auth:
  hmac_secret_key_file: mill-agents.key
public: true
domains:
- mill.localhost
