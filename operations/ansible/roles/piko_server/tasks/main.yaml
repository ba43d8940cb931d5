- name: Find the members
  ansible.builtin.import_tasks: survey.yaml

- name: Check the domain
  ansible.builtin.import_tasks: domain.yaml

- name: Found a cluster only if every server answers
  ansible.builtin.assert:
    that: piko_server_members | length > 0 or piko_server_silent | length == 0
    fail_msg: >-
      No answer from {{ piko_server_silent | join(', ') }}, and no other server is a member. A new cluster would lack the old one's
      rules, so nothing was founded. Start or repair those machines. If all members are lost, restore a backup (docs/guides/backup.md).
      {{ piko_server_errors }}
    quiet: true
  run_once: true  # noqa: run-once[task]

- name: Go on without the servers that don't answer
  ansible.builtin.fail:
    msg: >-
      This server does not answer. Run the playbook again when it is back, and has python3.
      {{ piko_server_errors }}
  when: inventory_hostname in piko_server_silent

- name: Stop at the first error
  any_errors_fatal: true
  block:
    - name: Take one node at a time
      ansible.builtin.include_tasks: turn.yaml
      loop: "{{ piko_server_order }}"
      loop_control: {loop_var: piko_server_turn}

    # A dry run needs a running node that has the release.
    - name: Configure the cluster at one node
      ansible.builtin.include_tasks: cluster.yaml
      when:
        - inventory_hostname == piko_server_order[0]
        - not ansible_check_mode or piko_server_can_preview
