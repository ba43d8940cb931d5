# Runs piko_server_command, with piko_server_options as its flags and piko_server_file on its standard input.
# The command module would expand $HOME even in a quoted value.
- name: Run piko {{ piko_server_command }}
  ansible.builtin.shell:  # noqa: command-instead-of-shell
    cmd: >-
      piko {{ piko_server_command }} --json {{ '--dry-run' if ansible_check_mode else '' }} {{ '-' if piko_server_file is defined else '' }}
      {% for name, value in (piko_server_options | default({}, true)).items() %}
      --{{ name | replace('_', '-') | quote }}={{ [value] | flatten | join(',') | quote }}
      {% endfor %}
    stdin: "{{ piko_server_file | default({}) | to_json(ensure_ascii=false) }}"
  check_mode: false
  no_log: true
  register: piko_server_put
  failed_when: false
  changed_when: piko_server_put.rc == 0 and (piko_server_put.stdout | from_json).changed

# no_log hides errors and warnings too.
- name: Show the messages of piko {{ piko_server_command }}
  ansible.builtin.debug:
    msg: "{{ piko_server_put.stderr_lines or piko_server_put.msg }}"
  when: piko_server_put.rc != 0 or (piko_server_put is changed and piko_server_put.stderr != '')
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
