"""Chromium passes Tomcat's own form login below a route's `rewrite`, through a second node."""
# ruff: noqa: F811

import socket

from selenium.webdriver.common.by import By

from Login.browser import chromium  # noqa: F401
from peer.http1 import wait_until
from programs import Program
from support.joined import DEADLINE, DOMAIN
from support.ports import free_port
from support.routes import Gateway

HOST = f"shop.{DOMAIN}"
SERVER = """<Server port="-1"><Service name="Catalina"><Connector address="127.0.0.1" port="{port}"/>
<Engine name="Catalina" defaultHost="localhost"><Realm className="org.apache.catalina.realm.MemoryRealm"/>
<Host name="localhost" appBase="webapps"/></Engine></Service></Server>"""
APPLICATION = """<web-app>
<servlet><servlet-name>default</servlet-name><servlet-class>org.apache.catalina.servlets.DefaultServlet</servlet-class></servlet>
<servlet-mapping><servlet-name>default</servlet-name><url-pattern>/</url-pattern></servlet-mapping>
<mime-mapping><extension>html</extension><mime-type>text/html</mime-type></mime-mapping>
<welcome-file-list><welcome-file>index.html</welcome-file></welcome-file-list>
<security-constraint><web-resource-collection><url-pattern>/account/*</url-pattern></web-resource-collection>
<auth-constraint><role-name>staff</role-name></auth-constraint></security-constraint>
<security-role><role-name>staff</role-name></security-role>
<login-config><auth-method>FORM</auth-method><form-login-config>
<form-login-page>/login.html</form-login-page><form-error-page>/login.html</form-error-page></form-login-config></login-config>
</web-app>"""
PAGES = {
    "WEB-INF/web.xml": APPLICATION,
    "index.html": '<a href="account/">Account</a>',
    "login.html": '<form method="post" action="j_security_check"><input name="j_username"><input name="j_password"><button>In</button>',
    "account/index.html": "<h1>Welcome</h1>",
}


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def start_tomcat(folder, port):
    """The application is at /api/legacy."""
    files = {f"webapps/api#legacy/{name}": text for name, text in PAGES.items()}
    files["conf/server.xml"] = SERVER.format(port=port)
    files["conf/tomcat-users.xml"] = '<tomcat-users><user username="ada" password="secret" roles="staff"/></tomcat-users>'
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return Program(["env", f"CATALINA_BASE={folder}", "/usr/share/tomcat10/bin/catalina.sh", "run"], name="Tomcat")


def test_tomcats_form_login_works_below_a_rewrite(tmp_path, chromium):
    port = free_port()
    tomcat = start_tomcat(tmp_path / "tomcat", port)
    gateway = Gateway(tmp_path, 2)
    try:
        wait_until(lambda: is_listening(port), 2 * DEADLINE, tomcat.tail)
        gateway.agent("ada-shop", port, gateway.first)
        gateway.apply({"host": HOST, "path": "/v1", "endpoint_id": "ada-shop", "rewrite": "/api/legacy"})
        gateway.nodes[1].wait_status(HOST, target="/v1/")
        start = f"https://{HOST}:{gateway.cluster.port}/v1"
        chromium.get(start)
        assert chromium.current_url == f"{start}/"
        chromium.find_element(By.LINK_TEXT, "Account").click()
        chromium.find_element(By.NAME, "j_username").send_keys("ada")
        chromium.find_element(By.NAME, "j_password").send_keys("secret\n")
        assert chromium.find_element(By.TAG_NAME, "h1").text == "Welcome"
        assert chromium.current_url == f"{start}/account/"
        assert chromium.get_cookie("JSESSIONID")["path"] == "/v1"
    finally:
        gateway.end_agents()
        gateway.cluster.close()
        tomcat.kill()
