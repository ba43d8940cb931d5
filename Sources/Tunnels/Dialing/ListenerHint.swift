// Advice for a listener that the server has refused. Unlike `UpgradeHints`, it knows the endpoint's name.

import PikoText

package enum ListenerHint {
    /// Nil unless the message says that the user's invite covers only other names, such as "ada and ada-*".
    package static func permittedName(for endpoint: String, message: String) -> String? {
        guard message.contains("your invite covers"), let pattern = message.split(separator: " ").last, pattern.hasSuffix("-*)") else {
            return nil
        }
        return "use a name such as \(pattern.dropLast(2))\(endpoint)"
    }
}
