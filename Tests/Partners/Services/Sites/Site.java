// The site that cases.py describes, as a servlet. Arguments: jetty or tomcat, the port, and a folder for Tomcat's files.

import java.io.IOException;
import javax.servlet.http.HttpServlet;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import org.apache.catalina.startup.Tomcat;
import org.eclipse.jetty.server.ForwardedRequestCustomizer;
import org.eclipse.jetty.server.HttpConnectionFactory;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.handler.ContextHandlerCollection;
import org.eclipse.jetty.servlet.ServletContextHandler;
import org.eclipse.jetty.servlet.ServletHolder;

public class Site extends HttpServlet {
    static final String[] CONTEXTS = {"", "/app"};

    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[1]);
        if (arguments[0].equals("jetty")) {
            runJetty(port);
        } else {
            runTomcat(port, arguments[2]);
        }
    }

    static void runJetty(int port) throws Exception {
        var server = new Server(port);
        // Jetty redirects to full URLs, so it must know the visitor's scheme.
        var http = server.getConnectors()[0].getConnectionFactory(HttpConnectionFactory.class);
        http.getHttpConfiguration().addCustomizer(new ForwardedRequestCustomizer());
        var contexts = new ContextHandlerCollection();
        for (var path : CONTEXTS) {
            var context = new ServletContextHandler(contexts, path.isEmpty() ? "/" : path, ServletContextHandler.SESSIONS);
            context.addServlet(new ServletHolder(new Site()), "/*");
        }
        server.setHandler(contexts);
        server.start();
        server.join();
    }

    static void runTomcat(int port, String folder) throws Exception {
        var tomcat = new Tomcat();
        tomcat.setBaseDir(folder);
        tomcat.setPort(port);
        // By default every 100th answer on a connection closes it, so the results in a flood would depend on chance.
        tomcat.getConnector().setProperty("maxKeepAliveRequests", "-1");
        for (var path : CONTEXTS) {
            Tomcat.addServlet(tomcat.addContext(path, folder), "site", new Site()).addMapping("/*");
        }
        tomcat.start();
        tomcat.getServer().await();
    }

    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
        switch (request.getRequestURI()) {
            case "/count" -> count(request, response);
            case "/export" -> export(request, response);
            case "/store" -> store(request, response);
            case "/work" -> work(request, response);
            case "/app/" -> response.getWriter().print("start");
            case "/app/login" -> login(request, response);
            case "/app/account" -> account(request, response);
            default -> response.sendError(404);
        }
    }

    static void count(HttpServletRequest request, HttpServletResponse response) throws IOException {
        if (request.getParameter("busy") != null) sleep(1000);
        response.getWriter().print(read(request));
    }

    static void export(HttpServletRequest request, HttpServletResponse response) throws IOException {
        read(request);
        for (int row = 0; row < 4; row++) {
            if (row == 2 && request.getParameter("fail") != null) throw new IOException("the export failed");
            response.getWriter().print("row\n");
            response.flushBuffer();
            sleep(50);
        }
    }

    static void store(HttpServletRequest request, HttpServletResponse response) throws IOException {
        accept(response);
        report(request, read(request));
    }

    static void work(HttpServletRequest request, HttpServletResponse response) throws IOException {
        read(request);
        accept(response);
        sleep(500);
        report(request, "finished");
    }

    static void login(HttpServletRequest request, HttpServletResponse response) throws IOException {
        if (request.getMethod().equals("GET")) {
            response.getWriter().print("form");
            return;
        }
        request.getSession().setAttribute("user", request.getParameter("user"));
        response.sendRedirect("/app/account");
    }

    static void account(HttpServletRequest request, HttpServletResponse response) throws IOException {
        var session = request.getSession(false);
        if (session == null) {
            response.sendRedirect("/app/login");
            return;
        }
        response.getWriter().print("account of " + session.getAttribute("user"));
    }

    static void accept(HttpServletResponse response) throws IOException {
        response.setStatus(202);
        response.setContentLength(8);
        response.getOutputStream().print("accepted");
        response.flushBuffer();
    }

    static long read(HttpServletRequest request) {
        var buffer = new byte[16384];
        long count = 0;
        try {
            for (int size; (size = request.getInputStream().read(buffer)) >= 0; ) count += size;
        } catch (IOException ended) {
            // The count shows that the body was cut.
        }
        return count;
    }

    static void report(HttpServletRequest request, Object result) {
        System.err.println(String.format("{\"msg\": \"%s\", \"result\": \"%s\"}", request.getParameter("job"), result));
    }

    static void sleep(int milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException interruption) {
            throw new IllegalStateException(interruption);
        }
    }
}
