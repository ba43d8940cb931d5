- name: Reload the agent
  ansible.builtin.systemd:
    name: piko-agent
    state: reloaded
  when: piko_agent_service is not changed
