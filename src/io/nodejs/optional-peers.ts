/**
 * Loads the packages that only some programs need. `peerDependencies` allows every version of them, because npm would otherwise refuse to
 * install scalebus beside a version that the program uses for something else. So their versions are checked here.
 */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type * as Jetstream from '@nats-io/jetstream';
import type * as Nats from '@nats-io/transport-node';
import type * as Kafka from '@platformatic/kafka';
import type * as Redis from '@redis/client';
import type Times from 'google-protobuf/google/protobuf/timestamp_pb.js';
import type * as Mysql from 'mysql2';
import type * as Nodemailer from 'nodemailer';
import type Pg from 'pg';
import type Definitions from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb.js';
import type Services from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/service_pb.js';
import type * as RsocketCore from 'rsocket-core';
import type * as Flowable from 'rsocket-flowable';
import type * as Serial from 'serialport';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.js';

/** What `loadPeer` gives for each name. */
export interface Peers {
  readonly kafka: typeof Kafka;
  readonly mysql: Pick<typeof Mysql, 'createConnection'>;
  readonly nats: { readonly nats: typeof Nats; readonly jetstream: typeof Jetstream };
  readonly nodemailer: Pick<typeof Nodemailer, 'createTransport'>;
  readonly pg: typeof Pg;
  readonly redis: typeof Redis;
  readonly rocketmq: {
    readonly definitions: typeof Definitions;
    readonly services: typeof Services;
    readonly times: typeof Times;
  };
  readonly rsocket: { readonly core: typeof RsocketCore; readonly flowable: typeof Flowable };
  readonly serialport: Pick<typeof Serial, 'SerialPort'>;
}

interface Peer<Loaded> {
  /** The words after `npm install`. */
  readonly install: string;
  /** For each package, the first version that works, and the first later one that is known not to. */
  readonly versions: Readonly<Record<string, readonly [from: string, below?: string]>>;
  /** Each `import()` has a fixed name and its own `catch`. So a bundler takes the package if it is there, and does not demand it. */
  load(fail: (cause: unknown) => never): Promise<Loaded>;
}

const peers: { readonly [Name in keyof Peers]: Peer<Peers[Name]> } = {
  kafka: {
    install: '@platformatic/kafka@1',
    versions: { '@platformatic/kafka': ['1.35.0'] },
    load: (fail) => import('@platformatic/kafka').catch(fail),
  },
  mysql: {
    install: 'mysql2@3',
    versions: { mysql2: ['3.9.0'] },
    load: (fail) => import('mysql2').catch(fail),
  },
  nats: {
    install: '@nats-io/transport-node@3.4 @nats-io/jetstream@3.4',
    versions: { '@nats-io/transport-node': ['3.4.0'], '@nats-io/jetstream': ['3.4.0'] },
    load: async (fail) => ({
      nats: await import('@nats-io/transport-node').catch(fail),
      jetstream: await import('@nats-io/jetstream').catch(fail),
    }),
  },
  nodemailer: {
    install: 'nodemailer@10',
    versions: { nodemailer: ['6.9.0'] },
    load: (fail) => import('nodemailer').catch(fail),
  },
  pg: {
    install: 'pg@8',
    versions: { pg: ['8.11.0'] },
    load: async (fail) => (await import('pg').catch(fail)).default,
  },
  redis: {
    install: '@redis/client@6',
    versions: { '@redis/client': ['5.0.0'] },
    load: (fail) => import('@redis/client').catch(fail),
  },
  rocketmq: {
    install: 'rocketmq-client-nodejs@1 google-protobuf@3',
    versions: { 'rocketmq-client-nodejs': ['1.0.8'], 'google-protobuf': ['3.21.2', '4.0.0'] },
    load: async (fail) => ({
      definitions: (await import('rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb.js').catch(fail))
        .default,
      services: (await import('rocketmq-client-nodejs/proto/apache/rocketmq/v2/service_pb.js').catch(fail)).default,
      times: (await import('google-protobuf/google/protobuf/timestamp_pb.js').catch(fail)).default,
    }),
  },
  rsocket: {
    install: 'rsocket-core@0.0.27',
    versions: { 'rsocket-core': ['0.0.27', '1.0.0'] },
    load: async (fail) => ({
      core: await import('rsocket-core').catch(fail),
      flowable: await import('rsocket-flowable').catch(fail),
    }),
  },
  serialport: {
    install: 'serialport@13',
    versions: { serialport: ['10.0.0'] },
    load: (fail) => import('serialport').catch(fail),
  },
};

/** These stay in memory, whatever is installed later. */
const loaded = new Set<keyof Peers>();

/**
 * Loads an optional package. Rejects with `invalid-options`, and says what to install, if it is missing or its version does not work.
 *
 * @param user - Begins the message, such as `this bridge`.
 */
export async function loadPeer<Name extends keyof Peers>(name: Name, user: string): Promise<Peers[Name]> {
  const peer = peers[name];
  const install = `npm install ${peer.install}`;
  for (const [part, range] of loaded.has(name) ? [] : Object.entries(peer.versions)) {
    const version = findVersion(part);
    if (version === undefined) continue;
    if (!isInRange(version, range)) {
      throw new ClusterError('invalid-options', `${user} does not work with ${part} ${version}: ${install}`);
    }
  }
  const library = await peer.load((cause) => {
    const isMissing = String(readField(cause, 'code')).endsWith('MODULE_NOT_FOUND');
    const fault = isMissing ? 'needs a client library' : `cannot load its client library (${errorText(cause)})`;
    // Node.js remembers an import that failed, until its process ends.
    throw new ClusterError('invalid-options', `${user} ${fault}: ${install}, then restart the node`, { cause });
  });
  loaded.add(name);
  return library;
}

/** Says what `loadPeer` would reject with. It does not load a package that is installed in a version that works. */
export async function findPeerFault(name: keyof Peers, user: string): Promise<string | undefined> {
  if (Object.entries(peers[name].versions).every(([part, range]) => isInRange(findVersion(part) ?? '0', range))) {
    return undefined;
  }
  const [result] = await Promise.allSettled([loadPeer(name, user)]);
  return result.status === 'rejected' ? withoutCode(errorText(result.reason)) : undefined;
}

function isInRange(version: string, [from, below]: readonly [from: string, below?: string]): boolean {
  return !isBefore(version, from) && (below === undefined || isBefore(version, below));
}

/** Reads the file itself, because Node.js would remember it. A package inside of a bundle has no file, and is not checked. */
function findVersion(name: string): string | undefined {
  // A bundle in the format of CommonJS has no URL.
  const folders = URL.canParse(import.meta.url) ? createRequire(import.meta.url).resolve.paths(name) : [];
  const file = folders?.map((folder) => join(folder, name, 'package.json')).find((path) => existsSync(path));
  return file === undefined ? undefined : String(readField(JSON.parse(readFileSync(file, 'utf8')), 'version'));
}

/** A prerelease counts as its release. */
function isBefore(version: string, other: string): boolean {
  return version.localeCompare(other, 'en', { numeric: true }) < 0;
}
