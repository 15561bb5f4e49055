import type { Resolved } from '../../../config/field.js';
import { boolean, choice, count, duration, either, fields, lateSecret, size, text } from '../../../config/kinds.js';

const tlsFields = fields({
  /** The authorities that the certificate of the server must come from, as a PEM text. @defaultValue those of Node.js */
  ca: lateSecret(),
  /** The certificate of the cluster with its chain, as a PEM text. */
  cert: lateSecret(),
  /** The private key of `cert`, as a PEM text. */
  key: lateSecret(),
  /** The passphrase of an encrypted `key`. */
  passphrase: lateSecret(),
  /** The list of revoked certificates, as a PEM text. */
  crl: lateSecret(),
  /** The name that the certificate of the server must have. @defaultValue the host */
  servername: text(),
  /** `false` accepts every certificate, so anybody can pose as the server. @defaultValue true */
  verify: boolean(),
});

const queueFields = fields({
  /** The size of the queue. @defaultValue `1GiB` */
  bytes: size(),
  /** What happens at this size. @defaultValue `drop-oldest` */
  whenFull: choice(['drop-oldest', 'refuse']),
  /** Nodes that keep the queue. @defaultValue 1; with the node option `copies`, its value */
  copies: count({ most: 3 }),
});

/** The field `database` of a history. A bridge gets these fields, and `table` stays here. */
export const databaseFields = fields({
  /** The kind of database. TimescaleDB is `postgresql`. */
  type: choice(['postgresql', 'clickhouse', 'influxdb'], { usual: 'postgresql' }),
  /** The address with the name of the database, such as `postgresql://db/plant` or `http://clickhouse:8123/plant`. */
  server: lateSecret({ required: true }),
  /** The user at the server. */
  username: lateSecret(),
  /** The password. Without a user it is a token of InfluxDB. */
  password: lateSecret(),
  /** `true`, or certificates. @defaultValue as the address says */
  tls: either([boolean(), tlsFields]),
  /** What the names of its two tables begin with. @defaultValue `history_` and the name of the history */
  table: text({ pattern: /^[a-z_][a-z\d_]{0,47}$/, expected: '1 to 48 small letters, digits or "_"' }),
  /** Longest time for one statement, and for writing one batch. */
  sendTimeoutMs: duration({ usual: '30s', least: '1s', most: '1h' }),
  /** Where reports wait for the database. */
  queue: queueFields,
});

/** The field `database` after its check. */
export interface DatabaseSettings extends Resolved<typeof databaseFields> {}
