// The environment of workers and helpers. They parse strangers' bytes, and the server's own environment may hold any secret.

import PikoReactor

/// The variables that a child process inherits.
package enum ChildEnvironment {
    /// Whole names, because a prefix such as `LD_` or `SSL_` also matches other products' keys.
    private static let names: Set<Substring> = [
        // The loader, the allocator and the runtimes.
        "LD_LIBRARY_PATH", "LD_PRELOAD", "GLIBC_TUNABLES", "MALLOC_ARENA_MAX", "MALLOC_CONF", "SWIFT_BACKTRACE", "ASAN_OPTIONS",
        "LSAN_OPTIONS", "TSAN_OPTIONS", "UBSAN_OPTIONS",
        // OpenSSL.
        "OPENSSL_CONF", "OPENSSL_CONF_INCLUDE", "OPENSSL_ENGINES", "OPENSSL_MODULES", "OPENSSL_FORCE_FIPS_MODE", "OPENSSL_ia32cap",
        "OPENSSL_armcap", "SSL_CERT_DIR", "SSL_CERT_FILE",
        // The resolver.
        "HOSTALIASES", "LOCALDOMAIN", "RES_OPTIONS",
    ]

    /// For the settings of a preloaded library.
    private static let prefix = "PIKO_CHILD_"

    /// Only for helpers that connect to the outside, because a proxy's URL may contain a password.
    package static var proxies: [String] {
        ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"].compactMap { name in
            ProgramEnvironment.variables[name].map { "\(name)=\($0)" }
        }
    }

    /// As `NAME=VALUE` strings.
    package static var strings: [String] {
        ProgramEnvironment.strings.filter { entry in entry.hasPrefix(prefix) || names.contains(entry.prefix { $0 != "=" }) }
    }
}
