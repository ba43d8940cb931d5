// What a worker has to give up when it starts, and how it is told: words of its command line, so that it is done before the
// first message comes.
//
// The user is looked up and tried here, at start, where a person can be told what is wrong. When no user is configured and
// this root can't make a process someone else's (a container without CAP_SETUID, a user namespace of one user), workers
// stay who the server is: without capabilities, filtered, and the log says it.

import PikoConfig
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// What a node's workers give up.
struct WorkerConfinement: Equatable {
    /// Who they become; nil: who the supervisor is.
    var user: UserIdentity?
    var isFiltered = true

    /// Users that workers become by default, the best first.
    static let defaultUsers = ["piko", "nobody"]

    /// The words for a worker's command line.
    var words: [String] {
        (user.map { ["--user", $0.text] } ?? []) + ["--seccomp", isFiltered ? "true" : "false"]
    }
}

extension WorkerConfinement {
    /// What the configuration asks for.
    init(_ config: ServerConfig, log: Logger, isRollback: Bool = false) throws(StartError) {
        isFiltered = config.server.isFiltered
        let name = config.server.user
        user = try name.isEmpty ? Self.defaultUser(log, isRollback: isRollback) : Self.configuredUser(name, isRollback: isRollback)
    }

    /// A rollback that fails ends the node, and a lack of processes may be its very reason. So it goes on without the trial.
    private static func checkBecoming(_ user: UserIdentity, isRollback: Bool) throws(SystemError) {
        do throws(SystemError) {
            try user.checkBecoming()
        } catch {
            guard isRollback, error.isTransient else { throw error }
        }
    }

    private static func configuredUser(_ text: String, isRollback: Bool) throws(StartError) -> UserIdentity? {
        func failure(_ reason: String) -> StartError { StartError("config: server.user: \(text): \(reason)") }
        let wanted: UserIdentity
        do throws(UserIdentity.LookupError) {
            wanted = try UserIdentity(lookUp: text)
        } catch {
            throw failure(error.description)
        }
        if wanted == .current { return nil }
        guard UserIdentity.current.user == 0 else { throw failure("the server must run as root to start workers as another user") }
        do throws(SystemError) {
            try checkBecoming(wanted, isRollback: isRollback)
        } catch {
            throw failure("cannot become this user: \(SystemError.text(of: error.code))")
        }
        return wanted
    }

    private static func defaultUser(_ log: Logger, isRollback: Bool) throws(StartError) -> UserIdentity? {
        func failure(_ error: SystemError) -> StartError {
            StartError("cannot choose the workers' user: \(error); check the limits on processes, descriptors and memory")
        }
        guard UserIdentity.current.user == 0 else { return nil }
        for name in defaultUsers {
            let wanted: UserIdentity
            do throws(UserIdentity.LookupError) {
                wanted = try UserIdentity(lookUp: name)
            } catch {
                if case .system(let cause) = error, cause.isTransient { throw failure(cause) }
                continue
            }
            do throws(SystemError) {
                try checkBecoming(wanted, isRollback: isRollback)
                return wanted
            } catch {
                if error.isTransient { throw failure(error) }
                log.warn(.server, "workers stay root, without capabilities: they cannot become another user here") {
                    $0.field("user", name)
                    $0.field("err", SystemError.text(of: error.code))
                }
                return nil
            }
        }
        log.warn(.server, "workers stay root, without capabilities: there is no user for them") {
            $0.field("tried", defaultUsers)
        }
        return nil
    }
}
