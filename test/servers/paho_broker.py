"""Uses a broker as Python programs do: a kept session, QoS 0 to 2, a retained message and a will. Usage: paho_broker.py PORT PROTOCOL"""

import sys
import threading

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

port, protocol = int(sys.argv[1]), int(sys.argv[2])


class Client:
    """A client that keeps what it gets, and waits for what should come."""

    def __init__(self, name, clean=True):
        self.name, self.clean, self.got, self.present = name, clean, [], None
        self.changed = threading.Condition()
        options = {} if protocol == 5 else {"clean_session": clean}
        self.mqtt = mqtt.Client(client_id=name, protocol=protocol, **options)
        self.mqtt.on_connect = self.on_connect
        self.mqtt.on_subscribe = lambda *_: self.add("subscribed")
        self.mqtt.on_message = lambda _client, _userdata, m: self.add((m.topic, m.payload.decode(), m.qos, bool(m.retain)))

    def on_connect(self, _client, _userdata, flags, code, _properties=None):
        assert int(getattr(code, "value", code)) == 0, code
        self.present = flags["session present"]
        self.add("connected")

    def add(self, item):
        with self.changed:
            self.got.append(item)
            self.changed.notify_all()

    def expect(self, *items):
        """Waits until exactly these items came, in any order, and forgets them."""
        with self.changed:
            assert self.changed.wait_for(lambda: len(self.got) >= len(items), 10), (self.name, self.got)
            assert sorted(map(str, self.got)) == sorted(map(str, items)), (self.name, self.got)
            self.got.clear()

    def connect(self):
        options = {}
        if protocol == 5:
            properties = Properties(PacketTypes.CONNECT)
            properties.SessionExpiryInterval = 0 if self.clean else 60
            options = {"clean_start": self.clean, "properties": properties}
        self.mqtt.connect("127.0.0.1", port, **options)
        self.mqtt.loop_start()
        return self

    def close(self):
        self.mqtt.disconnect()
        self.mqtt.loop_stop()

    def send(self, topic, text, qos, retain=False):
        self.mqtt.publish(topic, text, qos=qos, retain=retain).wait_for_publish(10)


reader = Client("reader", clean=False).connect()
reader.expect("connected")
assert reader.present == 0
reader.mqtt.subscribe("room/#", qos=2)
reader.expect("subscribed")

writer = Client("writer")
writer.mqtt.will_set("room/gone", "writer", qos=1)
writer.connect().expect("connected")
for qos in (0, 1, 2):
    writer.send("room/a", f"m{qos}", qos)
reader.expect(*[("room/a", f"m{qos}", qos, False) for qos in (0, 1, 2)])

reader.close()
for qos in (1, 2):
    writer.send("room/b", f"missed {qos}", qos)
writer.send("room/last", "kept", 1, retain=True)

again = Client("reader", clean=False).connect()
again.expect(
    "connected",
    ("room/b", "missed 1", 1, False),
    ("room/b", "missed 2", 2, False),
    ("room/last", "kept", 1, False),
)
assert again.present == 1

late = Client("late").connect()
late.expect("connected")
late.mqtt.subscribe("room/last", qos=1)
late.expect("subscribed", ("room/last", "kept", 1, True))

# The connection breaks without a DISCONNECT.
writer.mqtt.loop_stop()
writer.mqtt.socket().close()
again.expect(("room/gone", "writer", 1, False))
again.close()
late.close()
print("done")
