listeners:
- endpoint_id: '{device}'
  addr: 14390
state_dir: state
