# Asks every server of the inventory, also under --limit. All nodes of a cluster have the same agents.key, and other machines have none.
- name: Ask every server whether it is a member
  ansible.builtin.stat:
    path: /var/lib/piko/agents.key
    get_attributes: false
    get_mime: false
  loop: "{{ groups.piko_servers }}"
  delegate_to: "{{ item }}"
  ignore_unreachable: true
  # A server without python3 counts as silent too.
  ignore_errors: true
  # With run_once, a server that does not answer would end the play.
  when: inventory_hostname == piko_server_asker
  register: piko_server_survey

- name: Share the answers
  ansible.builtin.set_fact:
    piko_server_results: "{{ hostvars[piko_server_asker].piko_server_survey.results }}"

- name: Refuse members of different clusters
  ansible.builtin.assert:
    that: piko_server_clusters | length <= 1
    fail_msg: >-
      These servers have different keys: {{ piko_server_clusters | map('join', ', ') | join(' / ') }}. On those that should join the
      others, stop piko-server and move /var/lib/piko away. Then run the playbook again.
    quiet: true
  run_once: true  # noqa: run-once[task]
