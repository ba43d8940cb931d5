listeners:
- endpoint_id: '{device}'
  addr: 14370
state_dir: state
