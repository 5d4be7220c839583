"""VMware vCenter. VMware's SDK reads every request and writes every reply, so both have the types and the order of its schema."""

import base64
import copy
import re
import time
from datetime import UTC, datetime
from xml.etree import ElementTree

from cloud import TRANSITION, Refusal
from front import Front, Reply, check, route
from pyVmomi import SoapAdapter, VmomiSupport, vim, vmodl

VERSION = "vim.version.version11"
COLLECTOR = vmodl.query.PropertyCollector
FAULTS = {
    "missing": "ManagedObjectNotFound",
    "invalid": "InvalidRequest",
    "conflict": "DuplicateName",
    "power": "InvalidPowerState",
    "unauthorized": "NotAuthenticated",
}
PATHS = {"DC0": vim.Datacenter("dc"), "DC0/vm": vim.Folder("root"), "DC0/vm/templates/debian-12": vim.VirtualMachine("template")}
PLACES = {
    vim.Datastore("store"): {"name": "datastore1"},
    vim.HostSystem("host"): {"name": "esx1", "parent": vim.ClusterComputeResource("cluster")},
    vim.ClusterComputeResource("cluster"): {"name": "cluster1", "resourcePool": vim.ResourcePool("pool")},
    vim.VirtualMachine("template"): {"name": "debian-12"},
}
NAMESPACES = SoapAdapter.SOAP_NSMAP | {"urn:vim25": ""}


def envelope(status, body):
    return Reply(
        status,
        f"{SoapAdapter.SOAP_ENVELOPE_START}<soapenv:Body>{body}</soapenv:Body></soapenv:Envelope>".encode(),
        {"Content-Type": "text/xml"},
    )


def written(value, name, kind):
    return SoapAdapter.SerializeToStr(
        value, VmomiSupport.Object(name=name, type=kind, version=VERSION, flags=VmomiSupport.F_OPTIONAL), VERSION, NAMESPACES
    )


def names(xml):
    return re.findall(r"<(\w+)[ >/]", xml)


def arguments(body):
    """The method's description, the ID of its object, and its arguments."""
    call = ElementTree.fromstring(body)[0][0]
    method = VmomiSupport.GetWsdlMethod("urn:vim25", call.tag.split("}")[1]).info
    parameters, found, canonical = {it.name: it for it in method.params}, {}, ""
    text = body.decode().replace(":Body><", ":Body>\0<", 1).split("\0")[1]
    for parameter in method.params:
        is_list = issubclass(parameter.type, list)
        for element in call.findall(f"{{urn:vim25}}{parameter.name}"):
            element = copy.deepcopy(element)
            for inner in element.iter():
                inner.tag = inner.tag.split("}")[1]
            element.attrib |= {"xmlns": "urn:vim25", "xmlns:xsd": SoapAdapter.XMLNS_XSD}
            value = SoapAdapter.Deserialize(ElementTree.tostring(element), parameter.type.Item if is_list else parameter.type)
            found[parameter.name] = [*found.get(parameter.name, []), value] if is_list else value
        if parameter.name in found or not parameter.flags & VmomiSupport.F_OPTIONAL:
            canonical += written(
                parameter.type(found[parameter.name]) if is_list else found[parameter.name], parameter.name, parameters[parameter.name].type
            )
    assert names(text)[2:] == names(canonical), (text, canonical)
    return method, call[0].text, found


class VSphere(Front):
    KIND, CLASS = "vsphere", "B"
    SHORTAGES, HAS_SESSIONS = ("capacity",), True

    def __init__(self, *args):
        super().__init__(*args)
        self.paths, self.tasks, self.results = dict(PATHS), {}, {}

    def properties(self):
        return {"Datastore": "datastore1", "Hostname": "esx1", "Template": "debian-12"}

    def all_properties(self):
        return {
            "Template": "",
            "isoPath": "os.iso",
            "Network": "VM Network",
            "persistantSZ": 9,
            "CPUs": 2,
            "Memory": 64,
            "Annotation": "<&>",
            "vmPrefix": "a",
        }

    def environment(self):
        return {"GOVC_URL": self.url.replace("//", f"//me%40vsphere.local:{self.secret}@"), "GOVC_DATACENTER": "DC0"}

    def check_requests(self, requests):
        assert {arguments(it.body)[0].wsdlName for it in requests} >= {"CreateVM_Task", "ReconfigVM_Task", "Destroy_Task"}

    def is_change(self, request):
        return bool(re.search(rb"<\w+(_Task|Guest) ", request.body))

    def is_authorized(self, request):
        return b"<Login " in request.body or request.headers.get("Cookie", "").removeprefix("vmware_soap_session=") in self.tickets

    def error(self, kind, message):
        if kind == "throttled":
            return Reply(429, b"")
        detail = f'<{FAULTS[kind]}Fault xmlns="urn:vim25" xsi:type="{FAULTS[kind]}"/>'
        return envelope(
            500,
            f"<soapenv:Fault><faultcode>ServerFaultCode</faultcode><faultstring>{message}</faultstring><detail>{detail}</detail></soapenv:Fault>",
        )

    @route("POST", "/sdk")
    def call(self, request):
        method, this, given = arguments(request.body)
        if method.wsdlName == "Login":
            ticket = self.new_ticket((given["userName"], given["password"]) == ("me@vsphere.local", self.secret))
            return Reply(
                200, envelope(200, '<LoginResponse xmlns="urn:vim25"/>').body, {"Set-Cookie": f"vmware_soap_session={ticket}; Path=/"}
            )
        result = getattr(self, method.wsdlName)(this, **given)
        return envelope(
            200, f'<{method.wsdlName}Response xmlns="urn:vim25">{written(result, "returnval", method.result)}</{method.wsdlName}Response>'
        )

    def task(self, fault=None):
        key = f"task-{len(self.tasks)}"
        self.tasks[key] = time.monotonic() + TRANSITION, fault
        return vim.Task(key)

    def machine(self, this, *states):
        machine = self.cloud.find(number=this.removeprefix("vm-"))
        if states and machine.state not in states:
            raise Refusal("power", "the operation is not allowed in the current state")
        return machine

    def content(self, reference, properties):
        return COLLECTOR.ObjectContent(
            obj=reference, propSet=[vmodl.DynamicProperty(name=name, val=value) for name, value in properties.items()]
        )

    def shown(self, machine):
        properties = {"name": machine.name, "runtime.connectionState": "connected"}
        properties["runtime.powerState"] = "poweredOn" if machine.state in ("starting", "running", "stopping") else "poweredOff"
        # While it is being cloned, it has a name and no settings.
        if time.monotonic() - machine.created > TRANSITION / 2:
            settings = [vim.option.OptionValue(key=key, value=value) for key, value in (machine.tags or {}).items()]
            properties |= {"config.extraConfig": vim.option.OptionValue.Array(settings), "guest.ipAddress": machine.address}
        return self.content(vim.VirtualMachine(f"vm-{machine.number}"), properties)

    def FindByInventoryPath(self, _, inventoryPath):
        machine = self.cloud.named(inventoryPath.removeprefix("DC0/vm/infrakit/"))
        if inventoryPath == "DC0/vm/infrakit" and self.cloud.machines:
            return vim.Folder("folder")
        return vim.VirtualMachine(f"vm-{machine.number}") if machine else self.paths.get(inventoryPath)

    def CreateFolder(self, _, name):
        if f"DC0/vm/{name}" in self.paths:
            raise Refusal("conflict")
        return self.paths.setdefault(f"DC0/vm/{name}", vim.Folder("folder"))

    def CreateContainerView(self, *_, **__):
        return vim.view.ContainerView("view")

    def DestroyView(self, _):
        pass

    def RetrievePropertiesEx(self, _, specSet, options):
        start = specSet[0].objectSet[0].obj
        if isinstance(start, vim.Task):
            due, fault = self.tasks[start._moId]
            state = "running" if time.monotonic() < due else "error" if fault else "success"
            info = vim.TaskInfo(key="a", task=start, descriptionId="task", state=state, cancelled=False, cancelable=False, eventChainId=1)
            info.reason, info.queueTime, info.error = vim.TaskReasonSystem(), datetime.now(UTC), fault
            found = [self.content(start, {"info": info})]
        elif isinstance(start, vim.VirtualMachine):
            found = [self.shown(self.machine(start._moId))]
        else:
            found = (
                [self.shown(it) for it in self.cloud.listed()]
                if isinstance(start, vim.Folder)
                else [self.content(*it) for it in PLACES.items()]
            )
        self.results[token := str(len(self.requests))] = found, min(options.maxObjects, self.cloud.faults.page_size)
        return self.ContinueRetrievePropertiesEx(None, token) if found else None

    def ContinueRetrievePropertiesEx(self, _, token):
        found, size = self.results.pop(token)
        if found[size:]:
            self.results[token] = found[size:], size
        return COLLECTOR.RetrieveResult(objects=found[:size], token=token if found[size:] else None)

    def add(self, name, config, state):
        if self.cloud.named(name):
            return self.task(vim.fault.DuplicateName(name=name, object=vim.Folder("folder"), msg="the name already exists"))
        if self.cloud.faults.shortage:
            return self.task(vim.fault.InsufficientMemoryResourcesFault(unreserved=0, requested=1, msg="no memory is left"))
        settings = {it.key: it.value for it in config.extraConfig}
        self.cloud.add(name, {"config": config}, settings, base64.b64decode(settings.get("guestinfo.userdata", "")).decode(), state)
        return self.task()

    def CloneVM_Task(self, this, folder, name, spec):
        check((this, folder._moId, spec.location.pool._moId) == ("template", "folder", "pool"), "a reference is not valid")
        return self.add(name, spec.config, "starting" if spec.powerOn else "stopped")

    def CreateVM_Task(self, _, config, **__):
        return self.add(config.name, config, "stopped")

    def ReconfigVM_Task(self, this, spec):
        machine = self.machine(this)
        self.cloud.change(machine, tags=(machine.tags or {}) | {it.key: it.value for it in spec.extraConfig})
        return self.task()

    def change(self, this, state, *allowed):
        self.cloud.change(self.machine(this, *allowed), state)
        return self.task()

    def PowerOnVM_Task(self, this):
        return self.change(this, "starting", "stopped")

    def PowerOffVM_Task(self, this):
        return self.change(this, "stopped", "starting", "running", "stopping")

    def ShutdownGuest(self, this):
        self.change(this, "stopping", "running")

    def ResetVM_Task(self, this):
        return self.change(this, "restarting", "starting", "running")

    def Destroy_Task(self, this):
        return self.change(this, "deleting", "stopped")
