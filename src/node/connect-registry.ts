/**
 * Connects a guest, a process that is not a cluster member, to the registry. The registry is either embedded, which
 * means that some nodes (the voters) keep it by Raft, or an external store.
 */
import { GuestLinks } from '../cluster/link/guest-links.ts';
import { guestNamePrefix } from '../cluster/link/hello-message.ts';
import { resolveLinkOptions } from '../cluster/link/link-options.ts';
import { after } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import { waitMaxMs } from '../base/limits.ts';
import { RegistryClient, type RegistryClientOptions } from '../state/registry/client/registry-client.ts';
import { fetchVoterStatuses, awaitStatus } from '../state/registry/embedded/fetch-status.ts';
import { EmbeddedBackend } from '../state/registry/embedded/embedded-backend.ts';
import { dialOverLinks } from '../state/registry/embedded/link-channel.ts';
import { noRegistryError } from '../state/registry/embedded/voter-calls.ts';
import type { GuestOptions } from './guests/connect-guest.ts';
import { createGuestEnvironment } from './guest-environment.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import { createNodeEnvironment, createOptionSources } from './node-environment.ts';
import { readProcessInfo } from '../io/nodejs/process-info.ts';
import { resolveNodeOptions } from './options/node-options.ts';
import type { RegistryOptions } from '../state/registry/options.ts';
import { createRegistryId } from '../state/registry/start-embedded.ts';
import type { Voters } from '../state/registry/node-registry.ts';

/** A registry client for a process that is not a member, such as the command line. */
export interface RegistryGuest extends Voters {
  readonly registry: RegistryClient;
  stop(): Promise<void>;
}

export interface RegistryGuestOptions extends Pick<GuestOptions, 'acceptedKeys' | 'tls'> {
  /** The address of any node, which is queried for the addresses of the voters. */
  readonly address: string;
  /** The cluster key. */
  readonly key: string | undefined;
  readonly timeoutMs: number;
  readonly sessionMs: number;
}

/** The connections of a guest to the voters. */
export class VoterLinks {
  readonly name: string;
  readonly clock: NodeEnvironment['clock'];
  readonly dial: ReturnType<typeof dialOverLinks>;
  readonly #links: GuestLinks;
  readonly #secrets: NodeEnvironment['secrets'];

  constructor(
    environment: Pick<NodeEnvironment, 'clock' | 'secrets' | 'connections' | 'logger' | 'metrics'>,
    key?: Uint8Array,
    acceptedKeys: readonly Uint8Array[] = [],
  ) {
    this.name = `${guestNamePrefix}${createRegistryId(environment.secrets)}`;
    this.clock = environment.clock;
    this.#secrets = environment.secrets;
    const self = { name: this.name, epoch: Math.floor(this.clock.wallMs()) };
    this.#links = new GuestLinks(
      { ...environment, self },
      resolveLinkOptions({ keys: key === undefined ? [] : [key, ...acceptedKeys] }),
    );
    this.dial = dialOverLinks(this.clock, (address) => this.#links.direct.dial(address));
  }

  createBackend(voters: readonly string[], timeoutMs: number): EmbeddedBackend {
    const { clock, dial } = this;
    return new EmbeddedBackend({
      clock,
      dial,
      voters: () => voters,
      client: createRegistryId(this.#secrets),
      timeoutMs,
    });
  }

  stop(): Promise<void> {
    return this.#links.stop();
  }
}

/** Connects to the embedded registry. Rejects with `not-found` if the node at `address` knows no voters. */
export async function connectRegistry({
  address,
  timeoutMs,
  sessionMs,
  ...security
}: RegistryGuestOptions): Promise<RegistryGuest> {
  const options = resolveNodeOptions({ ...security, registry: { sessionMs } }, createOptionSources());
  const environment = await createGuestEnvironment(options);
  const { clock, callClock = clock, logger } = environment;
  const links = new VoterLinks(environment, options.key, options.acceptedKeys);
  // A timer on `callClock` keeps the process alive, even while it has no connection to any voter.
  const cancelKeepAlive = callClock.setTimer(after(clock.now(), waitMaxMs), () => undefined);
  const status = await awaitStatus(links, address, timeoutMs);
  if (status instanceof ClusterError || status.voters.length === 0) {
    await links.stop().finally(cancelKeepAlive);
    throw status instanceof ClusterError ? status : noRegistryError();
  }
  const backend = links.createBackend(status.voters, timeoutMs);
  const registry = new RegistryClient(backend, { ...options.registry, ...describeGuest(), clock, logger, timeoutMs });
  return {
    registry,
    voters: () => fetchVoterStatuses(links, status.voters),
    changeVoters: (change, voter) => backend.changeVoters(change, voter),
    stop: async () => {
      await registry.close();
      await links.stop().finally(cancelKeepAlive);
    },
  };
}

/** Connects to ZooKeeper, etcd or a database, without a node. Rejects with the reason if it gets no session. */
export async function connectStore(registryOptions: RegistryOptions): Promise<RegistryGuest> {
  const options = resolveNodeOptions({ registry: registryOptions }, createOptionSources());
  const { backend } = options.registry;
  if (backend === undefined) {
    throw new ClusterError(
      'invalid-options',
      'this file names no ZooKeeper, etcd or database; give the address of a voter',
    );
  }
  const { clock, callClock = clock, logger } = createNodeEnvironment({}, options);
  const context = { ...options.registry, ...describeGuest(), clock, logger };
  const registry = new RegistryClient(await backend.connect(context), context);
  const cancelKeepAlive = callClock.setTimer(after(clock.now(), waitMaxMs), () => undefined);
  const stop = (): Promise<void> => registry.close().finally(cancelKeepAlive);
  await registry.session().catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  return { registry, stop, voters: refuseVoters, changeVoters: refuseVoters };
}

function refuseVoters(): never {
  throw new ClusterError('invalid-options', 'only the embedded registry has voters');
}

function describeGuest(): Pick<RegistryClientOptions, 'nodeName' | 'describe'> {
  const processInfo = readProcessInfo('');
  const nodeName = `${processInfo.hostName}-${processInfo.pid}`;
  return { nodeName, describe: () => ({ ...processInfo, node: nodeName, host: '', port: 0 }) };
}
