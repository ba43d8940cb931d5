// What the configuration says about HTTP and sessions, as the parts that carry them take it.

import PikoConfig
import PikoMemory
import PikoServerSettings
import PikoTransport
import PikoWire

extension HTTPSettings {
    /// Those of the proxy port.
    init(proxy config: ServerConfig) {
        self.init()
        let http = config.proxy.http
        headLimits = HeadLimits(bytesMax: http.headBytesMax, fieldsMax: http.headersMax)
        responseHeadLimits = HeadLimits(bytesMax: http.responseHeadBytesMax, fieldsMax: http.responseHeadersMax).withLinesOfOurs
        headTimeout = http.readHeaderTimeout
        idleTimeout = http.idleTimeout
        responseTimeout = config.proxy.timeout.forResponse
        routingTimeout = config.proxy.timeout.forRouting
        errorPage = ErrorPage(template: config.proxy.visitors.errorPage)
        readTimeout = http.readTimeout
        bodyRateMin = http.bodyRateMin
        writeTimeout = http.writeTimeout
        allowsHalfClose = http.allowsHalfClose
        carriesGRPC = !config.proxy.http2.isDisabled
        makesTraces = !config.proxy.isTraceDisabled
    }

    /// Those of the upstream port. People open its address in browsers too.
    init(upstream config: ServerConfig) {
        self = .own
        errorPage = ErrorPage(template: config.proxy.visitors.errorPage)
    }

    /// For the ports on which we answer ourselves: small heads, short times.
    static var own: HTTPSettings {
        var settings = HTTPSettings()
        settings.headLimits = HeadLimits(bytesMax: 16_384)
        settings.idleTimeout = .seconds(60)
        return settings
    }
}

extension YamuxLimits {
    init(_ config: ServerConfig) {
        self.init()
        streamsMax = config.upstream.streamsMax
        windowBytesMax = config.stream.windowBytes
        growth = Self.growthOfWorker
        // A little later than agents do, whose pings make ours needless.
        silenceMax = .seconds(4)
    }

    /// Of all sessions of this worker.
    static let growthBytes = 67_108_864
    static let growthOfWorker = ByteBudget(bytes: growthBytes)
}
