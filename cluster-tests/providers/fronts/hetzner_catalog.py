"""What Hetzner Cloud offers: locations, server types and images. The prices are examples."""

CREATED = "2026-01-01T00:00:00Z"
DEPRECATION = {"announced": "2025-10-16T06:00:00Z", "unavailable_after": CREATED}
# These are listed, and not deprecated.
SOLD_OUT = ("cx23", "cx33", "cax11")
EUROPE = ("fsn1", "nbg1", "hel1")

LOCATIONS = [
    {"id": number, "name": name, "network_zone": "eu-central" if name in EUROPE else "us-east"}
    | {"city": name, "country": "DE", "description": name, "latitude": 50, "longitude": 12}
    for number, name in enumerate([*EUROPE, "ash"], 1)
]


def server_type(number, name, cores, memory, monthly, architecture="x86", offered=EUROPE, withdrawn=()):
    locations = [
        {"id": it["id"], "name": it["name"], "deprecation": DEPRECATION if it["name"] in withdrawn else None}
        | dict.fromkeys(["available", "recommended"], it["name"] in offered)
        for it in LOCATIONS
        if it["name"] in (*offered, *withdrawn)
    ]
    amounts = {"price_monthly": monthly, "price_hourly": monthly / 624, "price_per_tb_traffic": 1}
    price = {key: {"net": f"{it:.10f}", "gross": f"{it * 1.19:.10f}"} for key, it in amounts.items()} | {"included_traffic": 1 << 40}
    prices = [price | {"location": it} for it in offered]
    fixed = {"cpu_type": "shared", "deprecated": False, "description": name, "disk": 40, "prices": prices, "storage_type": "local"}
    return fixed | {"id": number, "name": name, "cores": cores, "memory": memory, "architecture": architecture, "locations": locations}


def image(number, name, architecture):
    return (
        {"id": number, "name": name, "architecture": architecture, "type": "system" if name else "snapshot", "status": "available"}
        | {"created": CREATED, "description": "", "disk_size": 5, "labels": {}, "os_flavor": "unknown", "protection": {"delete": False}}
        | dict.fromkeys(["bound_to", "created_from", "deleted", "deprecated", "image_size", "os_version"])
    )


CATALOG = {
    "locations": LOCATIONS,
    "server_types": [
        server_type(1, "cx23", 2, 4, 5.5),
        server_type(2, "cx33", 4, 8, 8.5),
        server_type(3, "cax11", 2, 4, 6, "arm"),
        server_type(4, "cpx11", 2, 2, 17.5, offered=["ash"], withdrawn=EUROPE),
        server_type(5, "cpx12", 1, 2, 11.5),
        server_type(6, "cpx22", 2, 4, 19.5),
        server_type(7, "cpx32", 4, 8, 35.5),
    ],
    "images": [
        image(1, "debian-12", "x86"),
        image(2, "debian-12", "arm"),
        image(3, "debian-13", "x86"),
        image(4, "debian-13", "arm"),
        image(5, "ubuntu-24.04", "x86"),
        image(6, None, "x86"),
    ],
    "load_balancer_types": [
        {"id": number, "name": name, "description": name, "deprecated": None, "prices": []}
        | {"max_services": services, "max_targets": 5 * services, "max_connections": 10_000, "max_assigned_certificates": 10}
        for number, name, services in [(1, "lb11", 5), (2, "lb21", 15)]
    ],
}
