/**
 * Loads optional peer dependencies and checks their versions. `peerDependencies` allows any version, because npm would
 * otherwise refuse to install scalebus next to a version that the program uses for something else.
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
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';

/** The result of `loadPeer` for each name. */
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
  /** The arguments for `npm install` that error messages suggest. */
  readonly install: string;
  /**
   * Supported range of each package: the first version that works, and optionally the first later one that is known not
   * to.
   */
  readonly versions: Readonly<Record<string, readonly [from: string, below?: string]>>;
  /**
   * Imports the packages. Each `import()` has a literal name and its own `catch`, so that a bundler includes the
   * package if it is installed, but does not require it.
   */
  load(fail: (cause: unknown) => never): Promise<Loaded>;
}

const peers: { readonly [Name in keyof Peers]: Peer<Peers[Name]> } = {
  kafka: {
    install: '@platformatic/kafka@2',
    versions: { '@platformatic/kafka': ['1.35.0'] },
    load: (fail) => import('@platformatic/kafka').catch(fail).then(toRequiredKafka),
  },
  mysql: {
    install: 'mysql2@3',
    versions: { mysql2: ['3.9.0'] },
    load: (fail) => import('mysql2').catch(fail),
  },
  nats: {
    install: '@nats-io/transport-node@3 @nats-io/jetstream@3',
    versions: { '@nats-io/transport-node': ['3.4.0'], '@nats-io/jetstream': ['3.4.0'] },
    load: async (fail) => ({
      nats: await import('@nats-io/transport-node').catch(fail),
      jetstream: await import('@nats-io/jetstream').catch(fail),
    }),
  },
  nodemailer: {
    install: 'nodemailer@11',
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

/**
 * Peers that are already loaded. Their versions are not checked again, because they stay in memory whatever is
 * installed later.
 */
const loaded = new Set<keyof Peers>();

/**
 * Loads an optional package. If it is missing or its version is unsupported, rejects with `invalid-options` and says
 * what to install.
 *
 * @param subject - The subject of the error message, such as `this bridge`.
 */
export async function loadPeer<Name extends keyof Peers>(name: Name, subject: string): Promise<Peers[Name]> {
  const peer = peers[name];
  const install = `npm install ${peer.install}`;
  for (const [packageName, range] of loaded.has(name) ? [] : Object.entries(peer.versions)) {
    const version = findVersion(packageName);
    if (version === undefined) continue;
    if (!isInRange(version, range)) {
      throw new ClusterError('invalid-options', `${subject} does not work with ${packageName} ${version}: ${install}`);
    }
  }
  const library = await peer.load((cause) => {
    const isMissing = String(readField(cause, 'code')).endsWith('MODULE_NOT_FOUND');
    const problem = isMissing ? 'needs a client library' : `cannot load its client library (${errorText(cause)})`;
    // A restart is needed because Node.js caches a failed import until the process exits.
    throw new ClusterError('invalid-options', `${subject} ${problem}: ${install}, then restart the node`, { cause });
  });
  loaded.add(name);
  return library;
}

/**
 * Returns the message with which `loadPeer` would reject, if any. A package that is installed in a supported version is
 * not loaded.
 */
export async function findPeerError(name: keyof Peers, subject: string): Promise<string | undefined> {
  if (
    Object.entries(peers[name].versions).every(([packageName, range]) =>
      isInRange(findVersion(packageName) ?? '0', range),
    )
  ) {
    return undefined;
  }
  const [result] = await Promise.allSettled([loadPeer(name, subject)]);
  return result.status === 'rejected' ? withoutCode(errorText(result.reason)) : undefined;
}

/**
 * The Kafka client loads its codecs with `require`. Node.js shares a module between `import` and `require`, but tsx
 * makes a second copy, and the imported client then rejects the buffers of every request. So we use the required copy,
 * unless the client is bundled.
 */
function toRequiredKafka(imported: typeof Kafka): typeof Kafka {
  const name = '@platformatic/kafka';
  if (findVersion(name) === undefined) return imported;
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- it is the package that was just imported
  return createRequire(import.meta.url)(name) as typeof Kafka;
}

function isInRange(version: string, [from, below]: readonly [from: string, below?: string]): boolean {
  return !isBefore(version, from) && (below === undefined || isBefore(version, below));
}

/**
 * Reads the installed version directly from `package.json`, because an import would be cached. Returns `undefined` if
 * there is no such file, as for a bundled package.
 */
function findVersion(name: string): string | undefined {
  // A CommonJS bundle has no `import.meta.url`.
  const directories = URL.canParse(import.meta.url) ? createRequire(import.meta.url).resolve.paths(name) : [];
  const file = directories?.map((directory) => join(directory, name, 'package.json')).find((path) => existsSync(path));
  return file === undefined ? undefined : String(readField(JSON.parse(readFileSync(file, 'utf8')), 'version'));
}

/** A prerelease counts as its release. */
function isBefore(version: string, other: string): boolean {
  return version.localeCompare(other, 'en', { numeric: true }) < 0;
}
