# With this condition on the loop itself, Ansible would take the nodes in a random order.
- name: Take {{ piko_server_turn }}
  ansible.builtin.include_tasks: node.yaml
  when: inventory_hostname == piko_server_turn
