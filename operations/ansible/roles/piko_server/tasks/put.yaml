# Runs piko_server_command, with piko_server_options as its flags and piko_server_file on its standard input.
# With piko_server_is_trial, it is a dry run that reports no change.
# The command module would expand $HOME even in a quoted value.
- name: Run piko {{ piko_server_command ~ (' as a trial' if piko_server_is_trial else '') }}
  ansible.builtin.shell:  # noqa: command-instead-of-shell
    cmd: >-
      piko {{ piko_server_command }} --json {{ '--dry-run' if ansible_check_mode or piko_server_is_trial else '' }}
      {{ '-' if piko_server_file is defined else '' }}
      {% for name, value in (piko_server_options | default({}, true)).items() %}
      {% for one in ([value] | flatten) or [''] %}
      --{{ name | replace('_', '-') | quote }}={{ one | quote }}
      {% endfor %}
      {% endfor %}
    stdin: "{{ piko_server_file | default({}) | to_json(ensure_ascii=false) }}"
  check_mode: false
  no_log: true
  register: piko_server_put
  failed_when: false
  changed_when: piko_server_put.rc == 0 and not piko_server_is_trial and (piko_server_put.stdout | from_json).changed

# no_log hides errors and warnings too. Other fields of the answer may hold an invite or a key.
- name: Show the messages of piko {{ piko_server_command }}
  ansible.builtin.debug:
    msg: "{{ shown or piko_server_put.msg }}"
  vars:
    answer: "{{ piko_server_put.stdout | from_json if piko_server_put.stdout | default('') is match('[{]') else {} }}"
    parts:
      messages: "{{ piko_server_put.stderr_lines }}"
      nodes: "{{ answer.nodes | default({}) if piko_server_put.rc != 0 else {} }}"
      changes: "{{ answer.changes | default([]) }}"
      unguarded: "{{ answer.unguarded | default([]) }}"
      dropped: "{{ answer.dropped | default([]) }}"
      report: "{{ answer.report | default({}) | dict2items | selectattr('value') | items2dict }}"
    shown: "{{ parts | dict2items | selectattr('value') | items2dict }}"
  when: piko_server_put.rc != 0 or (piko_server_put is changed and shown | length > 0)
  failed_when: piko_server_put.rc != 0 and not piko_server_may_fail | default(false) | bool

- name: Save the invite of a new user
  ansible.builtin.copy:
    content: "{{ (piko_server_put.stdout | from_json).invite.command }}\n"
    dest: "{{ piko_server_invites }}/{{ item }}.txt"
    mode: "0600"
  delegate_to: localhost
  become: false
  no_log: true
  when: piko_server_put.rc == 0 and 'invite' in piko_server_put.stdout | from_json
