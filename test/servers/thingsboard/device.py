"""A device on ThingsBoard's client: device.py PORT TOKEN. While the file `hold` exists, it handles no chunk of a firmware."""
import json
import os
import sys
import time

import offline  # noqa: F401
import sdk_utils
from tb_device_mqtt import TBDeviceMqttClient

# The client fails one of three checksums on purpose, by a draw above 3. Here the first one fails.
draws = iter([5])
sdk_utils.randint = lambda _least, _most: next(draws, 0)


def tell(what, value):
    print(what, json.dumps(value, separators=(',', ':'), sort_keys=True), flush=True)


class Device(TBDeviceMqttClient):
    def _on_message(self, client, userdata, message):
        if message.topic.startswith('v2/fw/response/') and os.path.exists('hold'):
            tell('held', message.topic)
            while os.path.exists('hold'):
                time.sleep(0.05)
        super()._on_message(client, userdata, message)


port, token = int(sys.argv[1]), sys.argv[2]
if ':' in token:
    key, secret = token.split(':')
    token = Device.provision('127.0.0.1', key, secret, port, device_name='new')['credentialsValue']
device = Device('127.0.0.1', port, username=token, chunk_size=1000)
device.set_server_side_rpc_request_handler(lambda call, body: device.send_rpc_reply(call, json.dumps({'got': body})))
device.connect(timeout=1)
while not device.rate_limits_received:
    time.sleep(0.05)
device.subscribe_to_all_attributes(lambda values, _error: tell('written', values))
device.request_attributes(shared_keys=['limit'], callback=lambda values, _error: tell('read', values))
device.send_telemetry({'ts': 1767607200000, 'values': {'temperature': 71}})
device.send_attributes({'serial': 'A-1'})
device.get_firmware_update()
while True:
    time.sleep(1)
