"""Runs real Keystone, or real Nova with Placement, on a loopback port: `keystone PORT`, or `nova PORT KEYSTONE_URL PROJECT`.

Nova uses its fake hypervisor, and its own test fixtures in place of Neutron, Glance and Cinder. Those fixtures are no stable
interface, so deploy/check/clouds.sh pins the versions.
"""

import logging
import os
import sys
import threading
import unittest
import warnings
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server


class Server(WSGIServer):
    request_queue_size = 256


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


def serve(port, application):
    # Nova's fixtures turn warnings into errors, on which its actions hang.
    warnings.resetwarnings()
    warnings.simplefilter("ignore")
    # The fixtures keep every debug message in memory.
    logging.disable(logging.INFO)
    make_server("127.0.0.1", port, application, Server, Quiet).serve_forever()


def keystone(port):
    from keystone.wsgi.api import application

    serve(port, application)


def nova(port, keystone_url, project):
    import keystonemiddleware.auth_token  # noqa: F401 (it registers its options)
    import nova.conf
    import nova.tests.functional
    from keystoneauth1 import loading
    from nova.tests.functional import integrated_helpers

    class Cloud(integrated_helpers._IntegratedTestBase):
        STUB_KEYSTONE = False
        # Concurrent builds starve the API on a lock of the fixtures. With this, a request returns when its build has ended.
        CAST_AS_CALL = True

        def _setup_services(self):
            section = "keystone_authtoken"
            nova.conf.CONF.register_opts(loading.get_auth_plugin_conf_options("password"), section)
            self.flags(group=section, auth_type="password", auth_url=keystone_url, www_authenticate_uri=keystone_url)
            self.flags(group=section, interface="public", username="admin", password="dummy", project_name="admin")
            self.flags(group=section, user_domain_id="default", project_domain_id="default")
            self.flags(group="wsgi", api_paste_config=sys.prefix + "/etc/nova/api-paste.ini")
            self.flags(group="quota", instances=-1, cores=-1, ram=-1)
            self.flags(group="api", max_limit=int(os.environ["PAGE_SIZE"]))
            self.flags(compute_driver="fake.FakeDriver")
            super()._setup_services()

        def runTest(self):
            # Nova shows only the addresses of ports in the server's own project.
            self.neutron.default_port = {**self.neutron.default_port, "tenant_id": project, "project_id": project}
            serve(port, self.api_fixture.app())

    unittest.TextTestRunner().run(Cloud())


def exit_with_parent():
    sys.stdin.read()
    os._exit(0)


threading.Thread(target=exit_with_parent, daemon=True).start()
service, number, *rest = sys.argv[1:]
del sys.argv[1:]
{"keystone": keystone, "nova": nova}[service](int(number), *rest)
