import type { Given, Resolved } from '../../../config/field.ts';
import {
  callback,
  choice,
  code,
  count,
  duration,
  either,
  fields,
  list,
  number,
  secret,
  size,
  text,
} from '../../../config/kinds.ts';
import { readField } from '../../../base/errors.ts';
import { flag } from '../../../host/operations/inputs.ts';
import { clientTls } from '../../../io/tls/tls-fields.ts';
import type { ProductModel } from '../api/product.ts';
import type { DeviceBehavior, SimulatedEvent } from './machine/device-plan.ts';

const devicesMax = 1_000_000;

/** The options that are also flags of `scalebus simulate`. */
export const simulationFlags = fields({
  /**
   * `mqtt://HOST:PORT` or `mqtts://HOST:PORT`. With several brokers, devices are distributed round-robin, and try the
   * next broker after a failure.
   */
  brokers: flag(
    '--broker <URL>',
    'mqtt://HOST:PORT or mqtts://HOST:PORT, by default port 1883 of this machine; can be repeated',
    list(text(), { single: true, min: 1, defaultValue: ['mqtt://127.0.0.1:1883'] }),
  ),
  /** The number of devices. Each needs one open file. @defaultValue 10, or all of `devices` */
  count: flag('--count <N>', 'number of devices; 10, or all of --devices', count({ max: devicesMax })),
  /** The prefix of the device ids, which is followed by a number. */
  prefix: flag(
    '--prefix <TEXT>',
    'prefix of the device ids, followed by a number',
    text({ min: 0, defaultValue: 'sim-' }),
  ),
  /** The number of the first device. */
  first: flag('--first <N>', 'number of the first device', count({ min: 0, max: 1e12, defaultValue: 1 })),
  /** The interval between reports of a device. */
  everyMs: flag('--every <TIME>', 'interval between reports of a device', duration({ defaultValue: '10s' })),
  /** The interval between events of a device, if the model has events. */
  eventEveryMs: flag('--event-every <TIME>', 'interval between events of a device', duration({ defaultValue: '10m' })),
  /** The QoS level of regular reports and events. All other messages use QoS 1. */
  qos: flag('--qos <N>', 'quality of service of regular reports and events', choice([0, 1], { defaultValue: 0 })),
  /** Maximum number of new connections per second, also after a failure. */
  rate: flag('--rate <N>', 'maximum number of new connections per second', count({ defaultValue: 500 })),
  /** The fraction of the devices that fail, from 0 to 1. */
  failing: flag(
    '--failing <SHARE>',
    'fraction of devices that fail, such as 0.2',
    number({ min: 0, max: 1, defaultValue: 0 }),
  ),
  /** The operations that fail on the devices selected by `failing`. */
  fails: flag(
    '--fails <WHAT>',
    'operation that fails: update, write or command; by default all; can be repeated',
    list(choice(['update', 'write', 'command']), { single: true, defaultValue: ['update', 'write', 'command'] }),
  ),
  /** The initial firmware version. */
  firmware: flag('--firmware <VERSION>', 'initial firmware version', text({ defaultValue: '1.0.0' })),
  /** The property that has the version. */
  firmwareProperty: flag(
    '--firmware-property <NAME>',
    'property that has the version',
    text({ defaultValue: 'firmware' }),
  ),
  /**
   * `auto` uses HTTP if the update order contains a URL, and otherwise downloads in chunks over MQTT. `skip` downloads
   * nothing.
   */
  download: flag(
    '--download <HOW>',
    'auto uses HTTP if the update order contains a URL, and MQTT otherwise',
    choice(['auto', 'mqtt', 'skip'], { defaultValue: 'auto' }),
  ),
  /** The chunk size for downloads over MQTT. */
  partBytes: flag('--part <SIZE>', 'chunk size for downloads over MQTT', size({ defaultValue: '16KiB', max: '1MiB' })),
  /** The time that an installation takes. */
  installMs: flag('--install <TIME>', 'time that an installation takes', duration({ min: 0, defaultValue: '2s' })),
  /** The random seed. The same seed produces the same values and the same failing devices. */
  seed: flag('--seed <N>', 'random seed for the values and the failing devices', count({ min: 0, defaultValue: 1 })),
});

/** The options of `simulateDevices`. */
export const simulationFields = fields({
  /** The path of a file with one product, or a model as `loadProducts` returns it. */
  product: either(
    [text(), code<ProductModel>('a model with a name', (value) => typeof readField(value, 'name') === 'string')],
    { required: true, expected: 'the path of a file, or a model with a name' },
  ),
  ...simulationFlags.shape,
  /** The ids, instead of `prefix` and `first`. */
  devices: list(text(), { min: 1, max: devicesMax }),
  /** The password of all devices, or a function that returns it for an id. The user is `product/id`. */
  password: either([secret(), callback<(id: string) => string | undefined>()], { expected: 'a string or a function' }),
  /** The product's provisioning secret, which a device without a password uses to obtain one. */
  productSecret: secret(),
  /** TLS options for `mqtts` and HTTPS downloads. */
  tls: clientTls,
  /** Supplies custom values and command handlers for a device. */
  behavior: callback<(id: string) => DeviceBehavior>(),
  /** Called for everything that a device does. If it throws, all devices stop. */
  onEvent: callback<(id: string, event: SimulatedEvent) => void>(),
});

/** Options of `simulateDevices`. */
export interface SimulationOptions extends Given<typeof simulationFields> {}

/** The options with their defaults applied. */
export type SimulationSettings = Resolved<typeof simulationFields>;
