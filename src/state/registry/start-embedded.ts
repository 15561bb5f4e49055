import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { votersMax } from './machine/raft/raft-entry.ts';
import type { VoterStatus } from './machine/responses.ts';
import type { AddressOwners } from './embedded/address-owners.ts';
import { fetchVoterStatuses } from './embedded/fetch-status.ts';
import { EmbeddedBackend } from './embedded/embedded-backend.ts';
import { acceptOverLink, dialOverLinks } from './embedded/link-channel.ts';
import { RegistryServer } from './embedded/registry-server.ts';
import { checkRegistrySize, compareVoters } from './embedded/voter-warnings.ts';
import type { Link, StreamAcceptor } from '../../cluster/link/api.ts';
import type { RegistryProvider } from './api/registry-backend.ts';
import type { Secrets } from '../../base/secrets.ts';
import type { Membership } from '../../cluster/membership/api.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { CounterMetrics, type CounterReading } from '../../io/metrics/counter-metrics.ts';
import type { RegistryHostOptions, Voters } from './node-registry.ts';
import { type Concern, healthOf } from '../../host/node-health.ts';
import { listPeersWithVoters } from '../../host/member-traits.ts';
import { dataKeysOf } from '../../host/node-data-keys.ts';
import { noteOpening } from '../../host/readiness.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { registryMetrics } from './registry-metrics.ts';
import { startUnlessRenamed } from './renamed-voter.ts';
import { ownVoterOf } from './own-voter.ts';

/** The embedded registry on a running node. */
export interface RunningEmbedded extends RegistryProvider {
  readonly admin: Voters;
  readonly accept: StreamAcceptor;
  /** The addresses of all voters if this node is one; otherwise empty. */
  readonly voters: () => readonly string[];
  /** The same for a voter that cannot vote because its disk is full. */
  readonly votersOnFullDisk: () => readonly string[];
  /** The health warnings of this node's voter; empty if it has none. */
  readonly findWarnings: () => readonly Concern[];
  /** Transfers the leadership to another voter, if this node is the leader. */
  handOver(): Promise<void>;
  stop(): Promise<void>;
}

/** An id for a voter or a client. */
export function createRegistryId(secrets: Secrets): string {
  return Array.from(secrets.randomBytes(8), (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/**
 * Starts the embedded registry, which needs no external store: a few nodes, the *voters*, replicate the keys by Raft.
 * Every node gets a client that finds the voters. A node also runs a voter if its options name it as one, or if its
 * data directory shows that it was one before.
 */
export async function startEmbedded(host: FeatureHost<RegistryHostOptions>): Promise<RunningEmbedded> {
  const { clusterParts: parts, options, storage, environment } = host;
  const { clock, logger, random, secrets } = environment;
  const { acceptDamage } = options.registry;
  const firstVoters = ownVoterOf(host).isOwnVoter ? 'self' : options.registry.voters;
  const voterRows = new VoterRows(parts.registryTable, logger);
  const createId = (): string => createRegistryId(secrets);
  const server = new RegistryServer(
    {
      nodeName: options.name,
      address: parts.address,
      clock,
      logger,
      health: healthOf(host),
      storage,
      initialVoters: firstVoters,
      acceptCorruption: acceptDamage,
      createId,
      random: random.fork('registry'),
      dial: dialOverLinks(clock, (address) => dialVoter(host, address)),
      announcedVoters: () => voterRows.addresses(),
      snapshotBytes: 0x80_0000,
    },
    (status) => voterRows.announce(status),
  );
  await startUnlessRenamed(host, server);
  delayReadiness(host, server, voterRows);
  // When the encryption key for secrets changes, the superseded values must also be erased from this voter's log.
  dataKeysOf(host).erasers.add(() => server.eraseHistory());
  const metrics = new CounterMetrics(environment, () => readMetrics(server));
  const voters = (): readonly string[] => server.status.voters;
  healthOf(host).addCheck(() => compareVoters(firstVoters, voters()), 'voters');
  healthOf(host).addCheck(() => checkRegistrySize(server.voter?.state.store.bytes ?? 0), 'registry-size');
  // Until the voters have formed their registry, they announce nothing.
  const findVoters = (): readonly string[] => (voters().length > 0 ? voters() : listPeersWithVoters(parts.links));
  const connect = ({ timeoutMs }: { readonly timeoutMs: number }): EmbeddedBackend =>
    new EmbeddedBackend({ clock, dial: server.dial, voters: findVoters, client: createId(), timeoutMs });
  return {
    connect,
    admin: {
      voters: () => fetchVoterStatuses({ clock, dial: server.dial }, voters()),
      changeVoters: async (change, address) => {
        // Use a long timeout, because a new voter first replicates the whole log.
        const backend = connect({ timeoutMs: 25_000 });
        try {
          await backend.changeVoters(change, address);
        } finally {
          await backend.close();
        }
      },
    },
    accept: (incoming) => acceptOverLink(clock, incoming, (channel) => server.accept(channel)),
    voters: () => {
      const status = server.voter?.status;
      return status === undefined || status.role === 'standby' ? [] : status.voters;
    },
    votersOnFullDisk: () => server.votersOnFullDisk,
    findWarnings: () => server.voter?.findWarnings() ?? [],
    handOver: () => server.handOver(),
    stop: () => server.stop().finally(() => metrics.stop()),
  };
}

/**
 * Clients remember the address of a voter that has stopped, and the voter of another project may have it by now. Only
 * an address that the options name is trusted without that check.
 */
async function dialVoter({ clusterParts, options }: FeatureHost<RegistryHostOptions>, address: string): Promise<Link> {
  const link = await clusterParts.links.direct.dial(address);
  const { voters } = options.registry;
  if (!clusterParts.isForeign(link.peer) || (voters !== 'self' && voters.includes(address))) return link;
  link.close('closed');
  throw new ClusterError('unavailable', `the node at ${address} belongs to another project`);
}

/**
 * Delays the readiness of a voter that has lost its disk until it votes again, so that a rolling restart does not take
 * the next voter down meanwhile.
 */
function delayReadiness(host: FeatureHost<RegistryHostOptions>, server: RegistryServer, rows: VoterRows): void {
  const { membership, registryTable } = host.clusterParts;
  const check = (): void => {
    // A node that has not voted since its start may be such a voter. Without its data, it can tell that only from
    // finding its own address in the voter lists of the others. Those may use host names, so `owners.check` dials the
    // addresses to find out which node is behind each.
    if (server.mayAwaitReadmission) server.owners.check(rows.addresses(), membership.members());
  };
  registryTable.listen(check);
  check();
  // The node stays unready for as long as this function returns true.
  noteOpening(host.startup, 'voter', () => server.awaitsReadmission(rows.currentLists(membership, server.owners)));
}

/**
 * Announces and discovers the voters through a table that all nodes share, so that the other nodes need not be
 * configured with their addresses. Each voter has one row. Its key is the random id of the voter's registry (`group` in
 * a `VoterStatus`), and its value is the addresses of all voters, separated by spaces.
 */
class VoterRows {
  readonly #table: SharedTable;
  readonly #logger: Logger;
  /** The id of the registry of this node's voter; empty if it has announced none. */
  #registryId = '';
  #hasWarned = false;

  constructor(table: SharedTable, logger: Logger) {
    this.#table = table;
    this.#logger = logger;
    table.listen(() => this.#warnOfSecondRegistry());
  }

  announce({ group, voters }: VoterStatus): void {
    // A node whose voter could not be opened knows only the voters of its options, and no registry.
    if (voters.length === 0 || group === '') {
      // If a row was announced before, the disk was too full to finish founding that registry. Remove the row, because
      // it would prevent the next attempt.
      if (this.#registryId !== '') this.#table.remove(this.#registryId);
      this.#registryId = '';
      return;
    }
    this.#registryId = group;
    this.#table.set(group, textToBytes(voters.join(' ')));
    this.#warnOfSecondRegistry();
  }

  addresses(): readonly string[] {
    return [...new Set(this.#lists().flatMap(({ voters }) => voters))];
  }

  /**
   * Returns the voter lists that the other voters have announced, without those of removed voters.
   *
   * A removed voter keeps announcing its last list, which is out of date. So a list counts only if the node that
   * announced it appears in every list. If that leaves none, for example because the lists use host names that are not
   * matched to nodes yet, all lists count.
   */
  currentLists(
    membership: Pick<Membership, 'findMember'>,
    owners: Pick<AddressOwners, 'findNode'>,
  ): readonly (readonly string[])[] {
    const all = this.#lists();
    const listsOfCurrentVoters = all.filter(({ node }) => {
      const address = membership.findMember(node)?.address;
      return all.every(({ voters }) => voters.some((one) => one === address || owners.findNode(one) === node));
    });
    return (listsOfCurrentVoters.length > 0 ? listsOfCurrentVoters : all).map(({ voters }) => voters);
  }

  #lists(): readonly { readonly node: string; readonly voters: readonly string[] }[] {
    const rows = this.#rows();
    // A cluster can end up with two registries by mistake. A voter then uses its own. All other nodes use the one with
    // the smallest id, so that they agree.
    const chosen = this.#registryId || rows.map(({ group }) => group).toSorted()[0];
    return rows
      .filter(({ group }) => group === chosen)
      .map(({ node, row }) => ({ node, voters: bytesToText(row).split(' ', votersMax) }));
  }

  #rows(): readonly { readonly node: string; readonly group: string; readonly row: Uint8Array }[] {
    return this.#table
      .nodes()
      .flatMap((node) => Array.from(this.#table.rowsOf(node), ([group, row]) => ({ node: node.name, group, row })));
  }

  #warnOfSecondRegistry(): void {
    const other =
      this.#registryId === '' || this.#hasWarned
        ? undefined
        : this.#rows().find(({ group }) => group !== this.#registryId);
    if (other === undefined) return;
    this.#hasWarned = true;
    const message = 'this cluster has two registries, whose locks do not exclude each other: stop the voters of one';
    this.#logger.error(message, { otherVoters: bytesToText(other.row) });
  }
}

function readMetrics({ voter, malformedMessageCount: malformed }: RegistryServer): readonly CounterReading[] {
  if (voter === undefined) return [];
  const { machine, state, status } = voter;
  const events = { entry: machine.commit, term: machine.term, malformed: malformed + machine.invalidMessageCount };
  return [
    registryMetrics.events.reading(events),
    registryMetrics.leader.reading(status.role === 'leader' ? 1 : 0),
    registryMetrics.keys.reading(state.store.keys),
    registryMetrics.bytes.reading(state.store.bytes),
    registryMetrics.sessions.reading(state.store.sessions.size),
  ];
}
