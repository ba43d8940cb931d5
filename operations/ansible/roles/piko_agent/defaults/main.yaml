# meta/argument_specs.yml describes these variables.
piko_agent_listeners: []
piko_agent_settings: {}
piko_agent_token: null
piko_agent_enrolment_token: null
piko_agent_fleet: null
piko_agent_update_keys: null
