/** The driver of `chooseVoters`: collects what it needs, waits for other nodes, and applies the choice. */
import { ClusterError } from '../../base/errors.ts';
import { bytesToText } from '../../base/text.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { dataDirectoryCapability, findConfiguredVoters } from '../../host/member-traits.ts';
import { countNamedNodes } from '../../host/named-nodes.ts';
import { healthOf } from '../../host/node-health.ts';
import { joinTable, type ReplicationOption, setReplicas } from '../../host/replication-factor.ts';
import { mayBeSilentVoterOf040, voterRowDelayMsOf040 } from '../../host/upgrade-from-0.4.ts';
import { readMark } from './embedded/voter-disk.ts';
import {
  chooseVoters,
  explainMissingVoters,
  isOwnVoter,
  type NodeSetup,
  type PeerSetup,
  type VoterChoice,
  votersToReplicas,
} from './machine/choose-voters.ts';
import type { RegistryHostOptions } from './node-registry.ts';
import { countVoters } from './options.ts';
import { ownVoterOf } from './own-voter.ts';

type Host = FeatureHost<RegistryHostOptions>;

/** How long a new node waits for the voters. It is as long as `streams.define` waits for them. */
const waitMsMax = 300_000;
const replicasKey = 'replicas';

/**
 * Settles the registry and the number of replicas of a node with a data directory. Rejects with `invalid-options` if
 * its options lack something, and has then stored nothing.
 */
export async function settleVoters(host: Host): Promise<void> {
  const choice = await awaitChoice(host);
  if (choice.kind === 'wait' || choice.kind === 'refuse') throw new ClusterError('invalid-options', choice.reason);
  const setup = readSetup(host);
  const replicas = choice.kind === 'found' ? 1 : choice.replicas;
  const hasOption = setup.hasStore || setup.configuredVoters > 0;
  setReplicas(host, replicas);
  if (!hasOption && (choice.kind === 'found' || setup.storedVoters === 1)) {
    ownVoterOf(host).isOwnVoter = true;
    stopAtSecondRegistry(host);
  } else if (!hasOption && hasMetVoters(setup)) rememberReplicas(host, replicas);
  if (setup.copies === undefined && replicas === 1) warnOfMoreVoters(host);
}

async function awaitChoice(host: Host): Promise<VoterChoice> {
  let choice = chooseVoters(readSetup(host));
  if (choice.kind === 'wait') {
    host.environment.logger.warn(`the start waits for other nodes: ${choice.reason}`);
    choice = await waitForChoice(host, waitMsMax, ({ kind }) => kind !== 'wait');
  }
  if (choice.kind === 'refuse' && readPeers(host).some(mayBeSilentVoterOf040)) {
    const later = await waitForChoice(host, voterRowDelayMsOf040, ({ kind }) => kind === 'use');
    if (later.kind === 'use') choice = later;
  }
  return choice;
}

/** Returns the first choice that `isFinal`, or else the last one within `waitMs`. */
async function waitForChoice(
  host: Host,
  waitMs: number,
  isFinal: (choice: VoterChoice) => boolean,
): Promise<VoterChoice> {
  const { environment, stopRequested, clusterParts } = host;
  let choice = chooseVoters(readSetup(host));
  const isSettled = (): boolean => stopRequested.cancelled || isFinal((choice = chooseVoters(readSetup(host))));
  const sources = [clusterParts.links, clusterParts.registryTable, stopRequested];
  const listens = sources.map((source) => (changed: () => void) => source.listen(changed));
  await waitUntil(environment.clock, waitMs, isSettled, ...listens);
  if (stopRequested.cancelled) throw new ClusterError('stopped', `node ${host.name} was stopped while it started`);
  return choice;
}

function readSetup(host: Host): NodeSetup {
  const { options, storage, clusterParts } = host;
  const { address } = clusterParts;
  const named = countNamedNodes(options, address);
  return {
    address,
    copies: options.copies,
    hasStore: options.registry.backend !== undefined,
    configuredVoters: countVoters(options.registry),
    storedVoters: storage === undefined ? 0 : readMark(storage.state).voters,
    joinedReplicas: readJoinedReplicas(host),
    // The option `registry` without voters asks for those of other members.
    namedNodes: named === 1 && options.registry.isGiven ? Infinity : named,
    peers: readPeers(host),
  };
}

function readPeers(host: Host): readonly PeerSetup[] {
  return host.clusterParts.links
    .links()
    .filter(({ peer }) => peer.role === 'peer')
    .map(({ peer }) => ({
      name: peer.name,
      address: peer.address,
      hasData: peer.capabilities.has(dataDirectoryCapability),
      configuredVoters: findConfiguredVoters(peer.capabilities),
      actualVoters: countAnnouncedVoters(host, peer),
    }));
}

/** A voter announces the addresses of all voters in its row of the registry's table; see `VoterRows`. */
function countAnnouncedVoters({ clusterParts }: Host, node: { name: string; epoch: number }): number {
  const [row] = clusterParts.registryTable.rowsOf(node).values();
  return row === undefined ? 0 : bytesToText(row).split(' ').length;
}

function readJoinedReplicas({ storage }: Host): ReplicationOption | undefined {
  const table = storage?.state.table(joinTable);
  // The older form of the mark has no number. The next start that meets the voters stores it.
  return (
    ([1, 2, 3] as const).find((count) => count === table?.get(replicasKey)?.[0]) ??
    (table?.has('without-copies') === true ? 1 : undefined)
  );
}

function hasMetVoters({ storedVoters, peers }: NodeSetup): boolean {
  return (
    storedVoters > 0 || peers.some(({ configuredVoters = 0, actualVoters }) => configuredVoters + actualVoters > 0)
  );
}

/** The next start may find the voters down. It must then neither found a registry nor keep fewer replicas. */
function rememberReplicas(host: Host, replicas: ReplicationOption): void {
  const { storage, environment } = host;
  if (readJoinedReplicas(host) === replicas) return;
  try {
    storage?.state.write([{ table: joinTable, key: replicasKey, value: Uint8Array.of(replicas) }], 'reserve');
  } catch (error) {
    // A node must start on a full disk, so that it can delete data.
    environment.logger.warn('this node cannot store that it has joined a cluster', { error });
  }
}

/** A node that took itself for alone may meet the voter of another registry later. Of two such nodes, the newer stops. */
function stopAtSecondRegistry(host: Host): void {
  const { registryTable, links, address } = host.clusterParts;
  const unlisten = registryTable.listen(() => {
    const peers = readPeers(host);
    const staysInCluster = (peer: PeerSetup): boolean => {
      const epoch = links.findLink(peer.name)?.peer.epoch ?? 0;
      const isOlder = epoch === links.self.epoch ? peer.name < host.name : epoch < links.self.epoch;
      return peer.actualVoters > 0 && (isOlder || !isOwnVoter(peer));
    };
    // After `registry voters add`, the other voters belong to this node's registry.
    if (readSetup(host).storedVoters > 1 || !peers.some(staysInCluster)) return;
    unlisten();
    host.fail(new ClusterError('invalid-options', explainMissingVoters({ address, peers })));
  });
  host.stopRequested.listen(unlisten);
}

function warnOfMoreVoters(host: Host): void {
  healthOf(host).addCheck(() => {
    const voters = Math.max(0, ...readPeers(host).map(({ actualVoters }) => actualVoters));
    if (votersToReplicas(voters) === 1) return [];
    const message = `It has started with one replica, and the registry now has ${voters} voters.`;
    return [{ kind: 'at-risk', subject: `replicas of ${host.name}`, message, remedy: 'Restart it, to get three.' }];
  }, 'replicas');
}
