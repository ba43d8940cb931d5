# Other failures prove nothing: the service may be down, or only the agent's unit may know a proxy.
- name: Try the token at the server
  ansible.builtin.command:
    cmd: piko-agent agent diagnose --config.path /dev/stdin --no-register --output json
    stdin: "{{ piko_agent_config | combine({'connect': connect}, recursive=true) | to_json(ensure_ascii=false) }}"
  vars:
    connect: {token: "{{ piko_agent_token | trim }}", token_file: null}
  check_mode: false
  no_log: true
  register: piko_agent_diagnosis
  changed_when: false
  failed_when: false

- name: Refuse a token that the server rejects
  ansible.builtin.assert:
    that: rejections | length == 0
    fail_msg: >-
      The agent could not connect with piko_agent_token, so it keeps its former files. Correct the token, its tenant or the listeners.
      {% for check in rejections %}{{ check.check }}: {{ check.found }}. {% endfor %}
    quiet: true
  vars:
    failures: "{{ (piko_agent_diagnosis.stdout | default('{}', true) | from_json).checks | default([]) | selectattr('result', 'eq', 'fail') | list }}"
    rejections: >-
      {{ failures | selectattr('check', 'eq', 'token endpoints') | list
         + failures | selectattr('check', 'search', '(^|: )server$') | selectattr('found', 'match', 'status 40[13]') | list }}
