// Configuration files of the original Piko with all defaults written out, in the forms that its YAML reader takes: they mean the same
// here, and `""` is "not set" everywhere.
import PikoBase
import PikoConfig
import Testing
@testable import PikoServerSettings

@Suite struct OriginalFilesTests {
    static let server = """
        proxy:
          bind_addr: :8000
          advertise_addr: ""
          timeout: 30s
          access_log:
            level: info
            request_headers:
              allow_list: []
              block_list: []
            response_headers:
              allow_list: []
              block_list: []
            disable: false
          http:
            read_timeout: 10s
            read_header_timeout: 10s
            write_timeout: 10s
            idle_timeout: 5m0s
            max_header_bytes: 1048576
          auth: &auth
            hmac_secret_key: ""
            rsa_public_key: ""
            ecdsa_public_key: ""
            audience: ""
            issuer: ""
            disable_disconnect_on_expiry: false
            jwks:
              endpoint: ""
              cache_ttl: 0s
              timeout: 0s
          tls: &tls
            cert: ""
            key: ""
            client_cas: ""
            client:
              cert: ""
              key: ""
              root_cas: ""
              insecure_skip_verify: false
              server_name: ""
        upstream:
          bind_addr: :8001
          advertise_addr: ""
          auth: *auth
          tls: *tls
          tenants: []
          rebalance:
            threshold: 0
            shed_rate: 0.005
            min_conns: 50
        admin:
          bind_addr: :8002
          advertise_addr: ""
          auth: *auth
          tls:
            <<: *tls
        cluster:
          node_id: ""
          node_id_prefix: ""
          join: []
          join_timeout: 1m0s
          abort_if_join_fails: yes
          gossip:
            bind_addr: :8003
            advertise_addr: ""
            interval: 100ms
            max_packet_size: 1400
        log:
          level: ""
          subsystems: []
        grace_period: 1m0s
        """

    static let agent = """
        listeners:
          - endpoint_id: my-endpoint
            addr: localhost:3000
            protocol: http
            access_log:
              level: ""
              request_headers: {allow_list: [], block_list: []}
              response_headers: {allow_list: [], block_list: []}
              disable: no
            timeout: 10s
            http_client:
              keep_alive_timeout: 30s
              idle_conn_timeout: 1m30s
              max_idle_conns: 100
              disable_compression: off
            tls:
              cert: ""
              key: ""
              root_cas: ""
              insecure_skip_verify: false
        connect:
          url: http://localhost:8001
          token: ""
          tenant_id: ""
          timeout: 30s
          proxy_url: ""
          tls:
            cert: ""
            key: ""
            root_cas: ""
            insecure_skip_verify: false
        server:
          enabled: false
          bind_addr: :5000
        log:
          level: info
          subsystems: []
        grace_period: 1m0s
        """

    static let forward = """
        ports:
          - addr: "3000"
            endpoint_id: my-endpoint
        connect:
          url: http://localhost:8000
          token: ""
          timeout: 30s
          tls:
            cert: ""
            key: ""
            root_cas: ""
            insecure_skip_verify: false
        log:
          level: info
          subsystems: []
        """

    @Test func aServersDefaultsAreTaken() throws {
        let config = try load(ServerConfig.self, "server check", Self.server)
        #expect(!config.proxy.auth.isEnabled && !config.upstream.auth.isEnabled && !config.admin.auth.isEnabled)
        #expect(!config.proxy.tls.isEnabled && config.log.level == .info && config.cluster.abortsIfJoinFails)
        #expect(config.tolerated.isEmpty)
        // What differs from our defaults is in the file.
        #expect(
            ServerConfig.differences(config, ServerConfig()).sorted() == [
                "cluster.gossip.max_packet_size", "proxy.http.read_timeout", "proxy.http.write_timeout", "proxy.timeout",
            ])
    }

    @Test func anAgentsDefaultsAreTaken() throws {
        let config = try load(AgentConfig.self, "agent start", Self.agent)
        #expect(!config.listeners[0].accessLog.isDisabled)
        #expect(config.connect == AgentConfig.Connect())
    }

    @Test func forwardsDefaultsAreTaken() throws {
        #expect(try load(ForwardConfig.self, "forward start", Self.forward).connect == ForwardConfig.Connect())
    }

    /// Keywords as people write them.
    @Test(arguments: [
        ("log: {level: INFO}", "log.level", "info"), ("log: {level: Warn}", "log.level", "warn"),
        ("proxy: {trace: {disable: True}}", "proxy.trace.disable", "true"),
        ("proxy: {trace: {disable: yes}}", "proxy.trace.disable", "true"),
        ("proxy: {trace: {disable: OFF}}", "proxy.trace.disable", "false"),
        ("proxy: {timeout: 1m 30 s}", "proxy.timeout", "1m30s"), ("proxy: {timeout: ' 5s '}", "proxy.timeout", "5s"),
    ])
    func keywordsInAnyCase(_ text: String, _ key: String, _ value: String) throws {
        let config = try load(ServerConfig.self, "server check", text)
        #expect(config.flattened.first { $0.0 == key }?.1 == value)
    }

    /// What can't be taken is named as it is written here.
    @Test(arguments: [
        ("proxy: {timeout: 30}", "is not a duration: its unit is missing (for example 30s)"),
        ("proxy: {timeout: 5 minutes}", "is not a duration; write 5m"),
        ("proxy: {timeout: 2w}", "is not a duration; write 14d"), ("proxy: {timeout: 1M}", "is not a duration (for example 30s, 1m30s)"),
        ("proxy: {http: {max_header_bytes: 64KiB}}", "is not a whole number; write 65536"),
        ("proxy: {http: {max_header_bytes: 1 MB}}", "is not a whole number; write the number itself, such as 1048576 or 1000000"),
        ("proxy: {http: {max_header_bytes: 1_048_576}}", "is not a whole number; write 1048576"),
        ("proxy: {http: {max_header_bytes: 0x10000}}", "is not a whole number"),
    ])
    func otherSpellingsAreNamed(_ text: String, _ end: String) {
        let message = refusal(ServerConfig.self, "server check", text)
        #expect(message.hasPrefix("config: file.yaml:1:") && message.hasSuffix("\" \(end)"), "\(message)")
    }
}
