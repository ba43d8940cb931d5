"""An Ansible callback that ends the run after its Nth changing task, as a dropped link would. PIKO_INTERRUPT_AFTER gives N."""

import os

from ansible.plugins.callback import CallbackBase


class CallbackModule(CallbackBase):
    changes = 0

    def v2_runner_on_ok(self, result):
        self.changes += result.is_changed()
        if self.changes == int(os.environ["PIKO_INTERRUPT_AFTER"]):
            print("interrupted", flush=True)
            os._exit(1)
