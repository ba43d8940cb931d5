# Sets piko_server_live to a member that is ready. It follows survey.yaml.
- name: Ask the members whether they are ready
  ansible.builtin.command: piko server info --json
  loop: "{{ piko_server_members + piko_server_founders }}"
  delegate_to: "{{ item }}"
  ignore_unreachable: true
  changed_when: false
  failed_when: false
  register: piko_server_infos

- name: Choose a member
  ansible.builtin.set_fact:
    piko_server_live: >-
      {% for answer in piko_server_infos.results | default([]) if answer.rc | default(1) == 0 and (answer.stdout | from_json).ready -%}
      {{ answer.item if loop.first else '' }}
      {%- endfor %}

- name: Stop if no member is ready
  ansible.builtin.fail:
    msg: >-
      No member is ready, so nothing was founded or joined. Start piko-server on one of these, and run the playbook again:
      {{ (piko_server_members + piko_server_silent) | join(', ') }}
  when: not piko_server_live
