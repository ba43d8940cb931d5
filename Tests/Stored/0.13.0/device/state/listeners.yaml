listeners:
- endpoint_id: '{device}-pushed'
  addr: 127.0.0.1:14390
