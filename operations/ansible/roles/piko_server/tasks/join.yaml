- name: Find a live member
  ansible.builtin.import_tasks: live.yaml

- name: Get a token from that member
  ansible.builtin.command:
    argv: "{{ ['piko', 'server', 'invite-node', '--json', '--ttl', '10m'] + (['--address', address] if address else []) }}"
  vars:
    address: "{{ hostvars[piko_server_live].piko_server_address | default(none) }}"
  delegate_to: "{{ piko_server_live }}"
  no_log: true
  register: piko_server_invite
  changed_when: true
  ignore_errors: true

# The cluster needs some seconds to notice that the former node at this address is gone.
- name: Join the cluster
  ansible.builtin.command:
    argv: "{{ ['piko', 'server', 'join', invite.address] + own_address + (piko_server_flags or []) }}"
    stdin: "{{ invite.token }}"
  vars:
    invite: "{{ piko_server_invite.stdout | from_json }}"
    own_address: "{{ ['--address', piko_server_address] if piko_server_address else [] }}"
  when: piko_server_invite is succeeded
  no_log: true
  register: piko_server_join
  changed_when: true
  ignore_errors: true
  until: "'a running node has the address' not in piko_server_join.stderr | default('')"
  retries: 20
  delay: 3

# no_log hides the errors too.
- name: Say why the node has not joined
  ansible.builtin.fail:
    msg: "{{ failures[0].stderr | default('') or failures[0].msg }}"
  vars:
    failures: "{{ [piko_server_invite, piko_server_join] | select('failed') | list }}"
  when: failures | length > 0
