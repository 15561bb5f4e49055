import type { BrokerAuthenticate, BrokerAuthMethod } from './access.js';
import type { BrokerLimits } from './broker-options.js';
import type { MqttListener, MqttTls } from './listener-options.js';
import type { MqttLogin } from './logins/login-options.js';
import type { NodeGatewayOptions } from '../devices/api/gateway.js';

/** How a node runs an MQTT broker. */
export interface MqttBrokerOptions extends BrokerLimits {
  /** Where clients connect: `host:port`, a URL, or a list of listeners. Port 0 takes any free port. @defaultValue 127.0.0.1:1883 */
  readonly listen?: string | MqttListener | readonly (string | MqttListener)[];
  /** The certificate of the listeners with `mqtts://` and `wss://`. */
  readonly tls?: MqttTls;
  /** Runs the device gateway on the same listeners. @defaultValue false */
  readonly devices?: boolean | Omit<NodeGatewayOptions, 'component'>;
  /** Ways to log in. The first one that knows a client decides. Without any, the broker accepts only loopback addresses, unless `insecure` is true. */
  readonly logins?: readonly MqttLogin[];
  /** Path of an ACL file in the format of mosquitto, for clients whose login names no rights. @defaultValue they may do everything */
  readonly aclFile?: string;
  /** A hook that is asked before `logins`. */
  readonly authenticate?: BrokerAuthenticate;
  /** Methods of enhanced authentication for MQTT 5 clients, by name, such as `SCRAM-SHA-256`. @defaultValue none */
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>>;
  /** Allows a broker without logins on addresses that other machines can reach. @defaultValue false */
  readonly insecure?: boolean;
  /** Open connections of each listener. Further ones are closed at once. @defaultValue 100000 */
  readonly clientsMax?: number;
  /** Connections in their CONNECT phase; four times as many can wait. @defaultValue 4096 */
  readonly connectingMax?: number;
  /** Longest time for CONNECT and authentication, in milliseconds. @defaultValue 10000 */
  readonly connectTimeoutMs?: number;
  /** Largest accepted packet, in bytes. @defaultValue 1048576 */
  readonly packetBytesMax?: number;
  /** Largest accepted CONNECT packet, in bytes: the memory that a client can use before authentication. @defaultValue 65536 */
  readonly connectBytesMax?: number;
  /** Bytes that can wait to be sent to a client. Above it, its QoS 0 messages are dropped and the others wait. @defaultValue 1048576 */
  readonly bufferedBytesMax?: number;
}
