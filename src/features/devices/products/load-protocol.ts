import type { Given } from '../../../config/field.ts';
import { callback, withMethods } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import type { DeviceProtocol } from '../api/device.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';

/** The name of an included protocol, the path of a profile, the text of a profile, or a protocol in code. */
export type ProtocolSource = string | ResourceSource | DeviceProtocol;

const loadOptions = methodOptions({
  /** The clock for the time of messages. @defaultValue the clock of this machine */
  clock: withMethods<{ wallMs(): number }>('a clock', ['wallMs']),
  /** Receives the warnings about a profile. */
  warn: callback<(warning: string) => void>(),
});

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
  options?: Given<typeof loadOptions>,
): Promise<DeviceProtocol> {
  const { clock = { wallMs: Date.now }, warn } = loadOptions.read('loadDeviceProtocol', options);
  return (await import('./open-protocols.ts')).openProtocols([sources].flat(), clock, warn);
}
