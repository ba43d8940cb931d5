// Sends 40 MB with Java's HttpClient and prints the status. Arguments: URL, endpoint, HTTP version, the authority's certificate.

import java.io.FileInputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

public class Upload {
    public static void main(String[] arguments) throws Exception {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setCertificateEntry("piko", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(arguments[3])));
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        var client = HttpClient.newBuilder().sslContext(tls).version(HttpClient.Version.valueOf(arguments[2])).build();
        var request = HttpRequest.newBuilder(URI.create(arguments[0])).header("x-piko-endpoint", arguments[1])
            .PUT(HttpRequest.BodyPublishers.ofByteArray(new byte[40_000_000])).build();
        System.out.print(client.send(request, HttpResponse.BodyHandlers.ofString()).statusCode());
    }
}
