import type { GatewayOptions } from '../gateway/device-gateway.js';
import type { ListenerLimits } from '../network/clients/component-context.js';
import type { ModbusRegister } from '../network/modbus/register-table.js';
import type { Authenticate, DeviceProtocol, Framing } from '../api/device.js';
import type { Tls } from '../../../io/tls/tls-options.js';

/** How a node exchanges messages with devices. It has either `listen` or `connect`. */
export interface DeviceListenerOptions extends GatewayOptions, Partial<ListenerLimits> {
  /** A URL with `tcp`, `tls`, `udp`, `http`, `https`, `ws`, `wss` or `coap`. Port 0 takes any free port. */
  readonly listen?: string;
  /** A URL with `tcp`, `tls`, `modbus`, `modbuss`, `mqtt` or `mqtts`. */
  readonly connect?: string;
  /** @defaultValue JSON on topics */
  readonly protocol?: DeviceProtocol;
  /** How TCP bytes are cut into frames. @defaultValue that of the protocol; lines for a protocol with topics */
  readonly frame?: Framing;
  /** With `listen` it needs `cert` and `key`. With `connect`, `ca` names the authorities of the server. */
  readonly tls?: Tls;
  /** Decides which clients are admitted. `directory` takes `product/id` and the device's password. */
  readonly authenticate?: Authenticate | 'directory';
  /** Allows a listener without logins on an address that other machines can reach. @defaultValue false */
  readonly insecure?: boolean;
  /** Keeps the port and the connections of devices, but takes no messages. @defaultValue false */
  readonly paused?: boolean;
  /** WebSocket: origins of web pages that may connect. @defaultValue none */
  readonly origins?: readonly string[];
  /** TCP client: `product/id` of the device at the other end, if its frames do not name it. */
  readonly device?: string;
  /** TCP client: the first frame on each connection. */
  readonly greeting?: string | Uint8Array | readonly number[];
  /** Modbus: `product/id` by unit id. */
  readonly units?: Readonly<Record<number, string>>;
  /** Modbus: the registers of each unit, by property. */
  readonly registers?: Readonly<Record<string, ModbusRegister>>;
  /** Modbus: the time between two polls of a unit. @defaultValue 1000 */
  readonly everyMs?: number;
  /** Modbus: longest wait for an answer. @defaultValue 1000 */
  readonly answerMs?: number;
  /** MQTT client: the login at the broker. */
  readonly user?: string;
  readonly password?: string;
  /** MQTT client: with an id, the broker keeps messages while the client is away. @defaultValue a random id without a stored session */
  readonly clientId?: string;
  /** MQTT client: what it subscribes to. @defaultValue the filters of the protocol */
  readonly filters?: readonly string[];
  /** MQTT client: the name of a shared subscription, by which several nodes divide the messages. */
  readonly share?: string;
  /** MQTT client. @defaultValue '3.1.1' */
  readonly version?: '3.1.1' | '5' | 5;
}
