# Keeps a run from changing the domain, and from mixing two clusters. It follows survey.yaml.
- name: Refuse servers with different domains
  ansible.builtin.assert:
    that: domains | length == 1
    fail_msg: >-
      The group piko_servers has several values of piko_domain: {{ domains | join(', ') }}. A run would join those servers
      into one cluster, also with --limit. Write one inventory for each cluster.
    quiet: true
  vars:
    # Another playbook may set the variable for its play, which hostvars does not show.
    domains: >-
      {{ groups.piko_servers | map('extract', hostvars) | map(attribute='piko_domain', default=piko_domain) | map('lower') | unique | list }}
  run_once: true  # noqa: run-once[task]

# A member with a broken file prints nothing, so that the run can repair it.
- name: Ask the members for their domain  # noqa: risky-shell-pipe
  ansible.builtin.shell: |
    piko server check --config.path /etc/piko/server.yaml | sed -n '/^server:/,/^[a-z]/s/^  domain: //p' | tr -d '"'
  loop: "{{ piko_server_members }}"
  delegate_to: "{{ item }}"
  ignore_unreachable: true
  check_mode: false
  changed_when: false
  when: inventory_hostname == piko_server_asker
  register: piko_server_checks

# One member suffices, because a change of domain goes node by node.
- name: Refuse a domain that no member has
  ansible.builtin.assert:
    that: domains | length == 0 or piko_domain | lower | regex_replace('[.]$', '') in domains
    fail_msg: >-
      piko_domain is {{ piko_domain }}, but the cluster has {{ domains | join(', ') }}. Another domain would lock out every agent.
      Correct piko_domain, or first change the domain as docs/server.md describes.
    quiet: true
  vars:
    answers: "{{ hostvars[piko_server_asker].piko_server_checks.results | default([]) }}"
    domains: "{{ answers | map(attribute='stdout', default='') | select | map('lower') | unique | list }}"
  run_once: true  # noqa: run-once[task]
