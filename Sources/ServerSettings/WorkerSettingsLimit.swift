// The settings must fit into one message to a worker. Tenants and routes have their own messages.

import PikoConfig

enum WorkerSettingsLimit {
    static func check(_ all: [(String, String)]) throws(ConfigError) {
        for (key, value) in all where value.utf8.count > 65_536 {
            throw ConfigError("\(key): is longer than 65,536 bytes")
        }
        if all.count > 8_000 || all.reduce(0, { $0 + $1.0.utf8.count + $1.1.utf8.count + 6 }) > 120_000 {
            throw ConfigError(
                "the configuration is too large: the limit is 8,000 values and 120,000 bytes, including key files but not tenants or routes"
            )
        }
    }
}
