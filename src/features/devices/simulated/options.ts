import type { Given, Resolved } from '../../../config/field.js';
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
} from '../../../config/kinds.js';
import { readField } from '../../../core/errors.js';
import { flag } from '../../../host/operations/inputs.js';
import { clientTls } from '../../../io/tls/tls-fields.js';
import type { ProductModel } from '../api/product.js';
import type { DeviceBehavior, SimulatedEvent } from './machine/device-plan.js';

const devicesMax = 1_000_000;

/** The options that are also flags of `scalebus simulate`. */
export const simulationFlags = fields({
  /** `mqtt://HOST:PORT` or `mqtts://HOST:PORT`. The devices take several in turn, and try the next one after a failure. */
  brokers: flag(
    '--broker <URL>',
    'mqtt://HOST:PORT or mqtts://HOST:PORT, by default port 1883 of this machine; can be repeated',
    list(text(), { single: true, least: 1, usual: ['mqtt://127.0.0.1:1883'] }),
  ),
  /** The number of devices. Each needs one open file. @defaultValue 10, or all of `devices` */
  count: flag('--count <N>', 'number of devices; 10, or all of --devices', count({ most: devicesMax })),
  /** The ids are this text and a number. */
  prefix: flag('--prefix <TEXT>', 'the ids are this text and a number', text({ least: 0, usual: 'sim-' })),
  /** The number of the first device. */
  first: flag('--first <N>', 'number of the first device', count({ least: 0, most: 1e12, usual: 1 })),
  /** The time between two reports of a device. */
  everyMs: flag('--every <TIME>', 'time between two reports of a device', duration({ usual: '10s' })),
  /** The time between two events of a device, if the model has events. */
  eventEveryMs: flag('--event-every <TIME>', 'time between two events of a device', duration({ usual: '10m' })),
  /** The quality of service of regular reports and events. All other messages have 1. */
  qos: flag('--qos <N>', 'quality of service of regular reports and events', choice([0, 1], { usual: 0 })),
  /** Most new connections in a second, also after a failure. */
  rate: flag('--rate <N>', 'most new connections in a second', count({ usual: 500 })),
  /** The share of the devices that fail, from 0 to 1. */
  failing: flag(
    '--failing <SHARE>',
    'share of devices that fail, such as 0.2',
    number({ least: 0, most: 1, usual: 0 }),
  ),
  /** What the devices of `failing` fail at. */
  fails: flag(
    '--fails <WHAT>',
    'what they fail at: update, write or command; by default all; can be repeated',
    list(choice(['update', 'write', 'command']), { single: true, usual: ['update', 'write', 'command'] }),
  ),
  /** The version that the devices begin with. */
  firmware: flag('--firmware <VERSION>', 'version that the devices begin with', text({ usual: '1.0.0' })),
  /** The property that has the version. */
  firmwareProperty: flag('--firmware-property <NAME>', 'property that has the version', text({ usual: 'firmware' })),
  /** `auto` uses HTTP if the order has an address, and else parts by MQTT. `skip` downloads nothing. */
  download: flag(
    '--download <HOW>',
    'auto uses HTTP if the order has an address, and else MQTT',
    choice(['auto', 'mqtt', 'skip'], { usual: 'auto' }),
  ),
  /** The size of a part by MQTT. */
  partBytes: flag('--part <SIZE>', 'size of a part by MQTT', size({ usual: '16KiB', most: '1MiB' })),
  /** The time that an installation takes. */
  installMs: flag('--install <TIME>', 'time that an installation takes', duration({ least: 0, usual: '2s' })),
  /** The same seed gives the same values, and the same devices that fail. */
  seed: flag('--seed <N>', 'gives other values, and other devices that fail', count({ least: 0, usual: 1 })),
});

/** The options of `simulateDevices`. */
export const simulationFields = fields({
  /** The path of a file with one product, or a model as `loadProducts` returns it. */
  product: either(
    [text(), code<ProductModel>('a model with a name', (value) => typeof readField(value, 'name') === 'string')],
    { required: true, expected: 'the path of a file, or a model with a name' },
  ),
  ...simulationFlags.shape,
  /** The ids, in place of `prefix` and `first`. */
  devices: list(text(), { least: 1, most: devicesMax }),
  /** The password of all devices, or a function that gives it for an id. The user is `product/id`. */
  password: either([secret(), callback<(id: string) => string | undefined>()], { expected: 'a text or a function' }),
  /** A device without a password gets one with this secret of its product. */
  productSecret: secret(),
  /** For `mqtts` and for downloads by HTTPS. */
  tls: clientTls,
  /** Gives a device values and commands of your own. */
  behavior: callback<(id: string) => DeviceBehavior>(),
  /** Hears what each device does. If it throws, all devices stop. */
  onEvent: callback<(id: string, event: SimulatedEvent) => void>(),
});

/** Options of `simulateDevices`. */
export interface SimulationOptions extends Given<typeof simulationFields> {}

/** The options with their defaults. */
export type SimulationSettings = Resolved<typeof simulationFields>;
