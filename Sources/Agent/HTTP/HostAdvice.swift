// Notices a local service that seems to refuse its public host name, as development servers do. Pure.

/// Decides when to suggest `--host-header rewrite`. It does so at most once.
struct HostAdvice {
    private var hasServed = false
    /// The service has passed its own check of the origin, so a later 400 or 403 has another reason.
    private var hasAcceptedOrigin = false
    private var hasAdvised = false

    /// Whether this response of the service is a reason to suggest it. `isSameOrigin`: the request has the Origin of the service's own pages.
    mutating func isDue(status: Int, isGet: Bool, isSameOrigin: @autoclosure () -> Bool) -> Bool {
        if hasAdvised { return false }
        // A 421 is always about the host. Some services check it only for certain paths.
        if status == 421 {
            hasAdvised = true
            return true
        }
        if hasAcceptedOrigin { return false }
        // A redirect proves nothing, because some servers send one before they look at the host.
        if status < 300 {
            hasServed = true
            // Browsers also send Origin for scripts and fonts, where services don't check it.
            hasAcceptedOrigin = (!isGet || status == 101) && isSameOrigin()
            return false
        }
        // A 400 for another method is more likely about its body.
        let isRefusal = status == 403 || status == 400 && isGet
        hasAdvised = status == 403 && isSameOrigin() || isRefusal && !hasServed
        return hasAdvised
    }
}
