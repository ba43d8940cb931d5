// The settings that a worker of control protocol 7 knows. It ends at any other key, and with it the connections that it still serves
// after an upgrade. These lists never change.

import PikoConfig
import PikoControl
import PikoServerSettings

/// Reduces a configuration to what an older worker can read.
enum ReleasedSettings {
    /// Leaves out unknown keys, and default values: some of those have a form that the worker can't read.
    static func server(_ settings: [PikoControl.Setting]) -> [PikoControl.Setting] {
        let known = settings.filter { serverKeys.contains($0.key) && defaults[$0.key] != $0.value }
        func value(_ key: String) -> String? { known.first { $0.key == key }?.value }
        // The worker also ends at a shared port, and at client CAs beside automatic certificates. It gets no new connections anyway.
        let sharesPort = value("upstream.bind_addr") == value("proxy.bind_addr")
        let hasCertificate = value("proxy.tls.cert") != nil || value("proxy.tls.certs") != nil
        return known.filter { !(sharesPort && $0.key == "upstream.bind_addr") && (hasCertificate || $0.key != "proxy.tls.client_cas") }
    }

    static func tenant(_ settings: [PikoControl.Setting]) -> [PikoControl.Setting] { settings.filter { tenantKeys.contains($0.key) } }

    private static let defaults = Dictionary(ServerConfig().flattened) { first, _ in first }

    /// Each line has a prefix, a colon and the names below it.
    private static func keys(_ table: String) -> Set<String> {
        Set(
            table.split(separator: "\n").flatMap { line in
                let prefix = line.prefix { $0 != ":" }
                return line.dropFirst(prefix.count + 1).split(separator: " ").map { "\(prefix)\($0)" }
            })
    }

    private static let serverKeys = keys(
        """
        proxy.: bind_addr advertise_addr public_url timeout affinity reconnect_wait infer_tenant proxy_protocol
        proxy.limits.: max_waiting_requests max_waiting_bytes max_request_rate_per_ip max_connections max_connections_per_ip
        proxy.limits.: max_connection_rate
        proxy.access_log.: level disable format sample show_secrets
        proxy.access_log.request_headers.: allow_list block_list
        proxy.access_log.response_headers.: allow_list block_list
        proxy.http2.: disable max_streams max_header_bytes
        proxy.trace.: disable
        proxy.http.: read_timeout read_header_timeout write_timeout idle_timeout max_header_bytes max_headers max_response_header_bytes
        proxy.http.: max_response_headers min_body_rate allow_half_close
        proxy.auth.: hmac_secret_key hmac_secret_key_file rsa_public_key rsa_public_key_file ecdsa_public_key ecdsa_public_key_file
        proxy.auth.: audience issuer require_endpoints disable_disconnect_on_expiry allow_preflight
        proxy.auth.jwks.: endpoint cache_ttl timeout
        proxy.tls.: cert key certs client_cas
        proxy.tls.client.: cert key root_cas insecure_skip_verify server_name
        proxy.access.: allow deny
        upstream.: bind_addr advertise_addr tenants_dir congestion_control proxy_protocol
        upstream.limits.: max_tunnels max_streams max_connections max_connections_per_ip max_connection_rate
        upstream.tenant_defaults.limits.: max_tunnels max_endpoints max_streams max_request_rate max_byte_rate
        upstream.access_log.: disable
        upstream.auth.: hmac_secret_key hmac_secret_key_file rsa_public_key rsa_public_key_file ecdsa_public_key ecdsa_public_key_file
        upstream.auth.: audience issuer require_endpoints disable_disconnect_on_expiry
        upstream.auth.jwks.: endpoint cache_ttl timeout
        upstream.rebalance.: threshold shed_rate min_conns
        upstream.direct.: enabled max_connections max_idle idle_timeout
        upstream.tls.: cert key certs client_cas
        upstream.access.: allow deny
        admin.: bind_addr advertise_addr proxy_protocol
        admin.auth.: hmac_secret_key hmac_secret_key_file rsa_public_key rsa_public_key_file ecdsa_public_key ecdsa_public_key_file
        admin.auth.: audience issuer disable_disconnect_on_expiry
        admin.auth.jwks.: endpoint cache_ttl timeout
        admin.tls.: cert key certs client_cas
        admin.access.: allow deny
        admin.limits.: max_connections max_connections_per_ip max_connection_rate
        : trusted_proxies grace_period shutdown_delay
        cluster.: node_id node_id_prefix id join join_timeout abort_if_join_fails
        cluster.gossip.: bind_addr advertise_addr interval max_packet_size secret_keys secret_key_files
        log.: level subsystems
        reload.: drain_timeout max_generations
        server.: workers control_socket io_backend user seccomp state_dir revoked_tokens_file
        """)

    private static let tenantKeys = keys(
        """
        : id domains public_url public suspended
        limits.: max_tunnels max_endpoints max_streams max_request_rate max_byte_rate
        auth.: hmac_secret_key hmac_secret_key_file rsa_public_key rsa_public_key_file ecdsa_public_key ecdsa_public_key_file audience
        auth.: issuer require_endpoints disable_disconnect_on_expiry
        auth.jwks.: endpoint cache_ttl timeout
        proxy_auth.: hmac_secret_key hmac_secret_key_file rsa_public_key rsa_public_key_file ecdsa_public_key ecdsa_public_key_file
        proxy_auth.: audience issuer require_endpoints disable_disconnect_on_expiry allow_preflight
        proxy_auth.jwks.: endpoint cache_ttl timeout
        access.: allow deny
        proxy_access.: allow deny
        """)
}
