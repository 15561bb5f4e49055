import type { DeviceProtocol } from '../api/device.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';

/** The name of an included protocol, the path of a profile, the text of a profile, or a protocol in code. */
export type ProtocolSource = string | ResourceSource | DeviceProtocol;

/**
 * Creates one protocol for a listener. The included ones are `json`, `tasmota`, `zigbee2mqtt`, `shelly`,
 * `homeassistant`, `things-stack`, `chirpstack`, `thingsboard`, `jetlinks` and `sparkplug`. Rejects with
 * `invalid-options`, naming the file and line. `warn` is called for each suspicious string in a profile, such as a
 * topic that ends with a space.
 *
 * @example
 * createMqttBroker(node, { devices: { protocol: await loadDeviceProtocol(['tasmota', 'meter.yaml']) } });
 */
export async function loadDeviceProtocol(
  sources: ProtocolSource | readonly ProtocolSource[],
  {
    clock = { wallMs: Date.now },
    warn,
  }: { readonly clock?: { wallMs(): number }; readonly warn?: ((warning: string) => void) | undefined } = {},
): Promise<DeviceProtocol> {
  return (await import('./open-protocols.ts')).openProtocols([sources].flat(), clock, warn);
}
