// The congestion control of agents' connections. Workers may not choose one, so the listening sockets have it, and what they accept inherits it.

import PikoBase
import PikoConfig
import PikoControl
import PikoReactor
import PikoTelemetry

extension Node {
    /// Applies `upstream.congestion_control` to connections to come. They work without it, so a failure stops nobody.
    func chooseCongestionControl() {
        let configured = setup.config.upstream.congestionControl
        // A socket for which one was chosen doesn't follow the system's any more.
        hasChosenCongestionControl = hasChosenCongestionControl || setups.values.contains { !$0.config.upstream.congestionControl.isEmpty }
        guard hasChosenCongestionControl else { return }
        guard let name = configured.isEmpty ? CongestionControl.ofSystem : configured else { return }
        do throws(SystemError) {
            try ports.chooseCongestionControl(name, for: .upstream)
        } catch {
            if configured.isEmpty { return }
            log.error(.server, "cannot set upstream.congestion_control; using the system's default") {
                $0.field("err", error.description)
                $0.field("hint", CongestionControl.hint(for: error, name))
            }
        }
    }
}
