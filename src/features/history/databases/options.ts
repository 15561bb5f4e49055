/**
 * The options of a history that is stored in an external database. A `lateSecret` field may refer to a secret, which is
 * resolved only when it is used. Reports reach the database through the queue of a bridge.
 */

import type { Resolved } from '../../../config/field.ts';
import { boolean, choice, count, duration, either, fields, lateSecret, size, text } from '../../../config/kinds.ts';

const tlsFields = fields({
  /** The trusted CA certificates, in PEM format. @defaultValue the CAs built into Node.js */
  ca: lateSecret(),
  /** The certificate of the cluster with its chain, in PEM format. */
  cert: lateSecret(),
  /** The private key of `cert`, in PEM format. */
  key: lateSecret(),
  /** The passphrase of an encrypted `key`. */
  passphrase: lateSecret(),
  /** The certificate revocation list, in PEM format. */
  crl: lateSecret(),
  /** The host name to verify in the server's certificate. @defaultValue the host */
  servername: text(),
  /** `false` disables certificate verification, so anyone can impersonate the server. @defaultValue true */
  verify: boolean(),
});

const queueFields = fields({
  /** Maximum size of the queue. @defaultValue `1GiB` */
  bytes: size(),
  /** What happens when the queue is full: `refuse` makes devices wait, and `drop-oldest` loses reports. @defaultValue `refuse` */
  whenFull: choice(['drop-oldest', 'refuse']),
  /** Number of nodes that store the queue. @defaultValue the cluster's number of replicas */
  copies: count({ max: 3 }),
});

/**
 * The `database` field of a history. All of its fields except `type` and `table` are passed to the history's bridge.
 */
export const databaseFields = fields({
  /** The kind of database. TimescaleDB is `postgresql`. */
  type: choice(['postgresql', 'clickhouse', 'influxdb'], { defaultValue: 'postgresql' }),
  /** The server URL, including the database name, such as `postgresql://db/plant` or `http://clickhouse:8123/plant`. */
  server: lateSecret({ required: true }),
  /** The user name for the server. */
  username: lateSecret(),
  /** The password. For InfluxDB without `username`, it is the API token. */
  password: lateSecret(),
  /** `true` to enable TLS, or TLS options. @defaultValue determined by the URL */
  tls: either([boolean(), tlsFields]),
  /** The name prefix of the history's two tables. @defaultValue `history_` and the name of the history */
  table: text({ pattern: /^[a-z_][a-z\d_]{0,47}$/, expected: '1 to 48 small letters, digits or "_"' }),
  /** Timeout for one statement, and for writing one batch. */
  sendTimeoutMs: duration({ defaultValue: '30s', min: '1s', max: '1h' }),
  /** The queue of reports waiting to be written to the database. */
  queue: queueFields,
});

/** The `database` field after validation. */
export interface DatabaseSettings extends Resolved<typeof databaseFields> {}
