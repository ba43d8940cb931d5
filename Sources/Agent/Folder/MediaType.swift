// The Content-Type of a shared file. Pure.

internal import PikoText

/// The media types of common files.
enum MediaType {
    /// How much of a text file decides its encoding.
    static let sampleBytes = 4_096

    private static let table = """
        text/html html htm,text/css css,text/javascript js mjs cjs,text/plain txt text md markdown log yaml yml toml ini conf srt diff patch,\
        text/csv csv,text/tab-separated-values tsv,text/vtt vtt,text/calendar ics,text/vcard vcf,\
        application/json json map apple-app-site-association,application/manifest+json webmanifest,application/ld+json jsonld,\
        application/geo+json geojson,application/xml xml xsd,application/xhtml+xml xhtml,application/xslt+xml xsl xslt,\
        application/rss+xml rss,application/atom+xml atom,application/wasm wasm,application/pdf pdf,application/rtf rtf,\
        application/epub+zip epub,application/zip zip,application/gzip gz tgz,application/x-tar tar,application/zstd zst,\
        application/vnd.android.package-archive apk,application/vnd.apple.mpegurl m3u8,application/dash+xml mpd,\
        image/png png,image/apng apng,image/jpeg jpg jpeg,image/gif gif,image/webp webp,image/avif avif,image/bmp bmp,image/tiff tif tiff,\
        image/heic heic,image/jxl jxl,image/svg+xml svg,image/x-icon ico,font/woff woff,font/woff2 woff2,font/ttf ttf,font/otf otf,\
        audio/mpeg mp3,audio/ogg ogg oga opus,audio/wav wav,audio/flac flac,audio/mp4 m4a,audio/aac aac,video/mp4 mp4 m4v,video/webm webm,\
        video/quicktime mov,video/ogg ogv,video/mpeg mpg mpeg,video/mp2t ts,video/iso.segment m4s,video/matroska mkv,\
        model/gltf+json gltf,model/gltf-binary glb,model/vnd.usdz+zip usdz
        """

    private static let types: [Substring: Substring] = Dictionary(
        table.split(separator: ",").map { $0.split(separator: " ") }.flatMap { row in row.dropFirst().map { ($0, row[0]) } }
    ) { first, _ in first }

    /// `sample` reads the start of the file.
    static func of(_ name: String, sample: () -> [UInt8]) -> String {
        // Apple's file for app links has no extension.
        let key = name.lastIndex(of: ".").map { name[$0...].dropFirst().lowercased() } ?? (name.hasPrefix("apple-") ? name : "")
        guard let type = types[key[...]] else { return "application/octet-stream" }
        return type.hasPrefix("text/") && isUTF8(sample(), type) ? type + "; charset=utf-8" : String(type)
    }

    /// The header would override the encoding that a file names or a browser detects.
    private static func isUTF8(_ sample: [UInt8], _ type: Substring) -> Bool {
        let text = ASCII.lowercased(sample).filter { $0 > 0x20 && !"\"'".utf8.contains($0) }
        if type == "text/css", text.starts(with: "@charset".utf8) { return text.starts(with: "@charsetutf-8".utf8) }
        if type == "text/html" {
            for tag in text.split(whereSeparator: { "<>".utf8.contains($0) }) where tag.starts(with: "meta".utf8) {
                if let name = tag.firstRange(of: "charset=".utf8) { return tag[name.upperBound...].starts(with: "utf-8".utf8) }
            }
        }
        // A full sample may end inside a character.
        return (0...(sample.count < sampleBytes ? 0 : 3)).contains { String(validating: sample.dropLast($0), as: UTF8.self) != nil }
    }
}
