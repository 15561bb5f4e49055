/**
 * Decides at the start of a node with a data directory whether it has a registry, and how many replicas its data gets.
 * Such a node acknowledges only what is stored, which needs the registry's list of sinks. See decision 193.
 */
import type { ReplicationOption } from '../../../host/replication-factor.ts';

/** A member to which the node has a link. */
export interface PeerSetup {
  readonly name: string;
  readonly address: string;
  readonly hasData: boolean;
  /** The number of voters in its options. Undefined if it does not say. */
  readonly configuredVoters: number | undefined;
  /** The number of voters in its registry, if it is one of them, and otherwise 0. */
  readonly actualVoters: number;
}

/** What a starting node knows from its options, its directory and its links. */
export interface NodeSetup {
  readonly address: string;
  readonly copies: ReplicationOption | undefined;
  /** True if the registry is an external store. */
  readonly hasStore: boolean;
  readonly configuredVoters: number;
  /** The number of voters that the directory has stored, if this node was one, and otherwise 0. */
  readonly storedVoters: number;
  /** The number of replicas with which this directory has used the registry of other nodes. */
  readonly joinedReplicas: ReplicationOption | undefined;
  /** The number of nodes that the options name, including this one. `Infinity` if they expect others but name none. */
  readonly namedNodes: number;
  readonly peers: readonly PeerSetup[];
}

export type VoterChoice =
  | { readonly kind: 'use'; readonly replicas: ReplicationOption }
  /** The node is alone, and becomes its own voter. */
  | { readonly kind: 'found' }
  /** Nodes that may be voters have not responded yet. `reason` is the refusal if they never do. */
  | { readonly kind: 'wait'; readonly reason: string }
  | { readonly kind: 'refuse'; readonly reason: string };

/** Two voters tolerate no failure, so two replicas would only stop the writes more often. */
export function votersToReplicas(voters: number): ReplicationOption {
  return voters >= 3 ? 3 : 1;
}

export function chooseVoters(setup: NodeSetup): VoterChoice {
  const { copies, configuredVoters, storedVoters, joinedReplicas, peers } = setup;
  if (setup.hasStore) return chooseWithStore(setup);
  const peerVoters = Math.max(0, ...peers.map((peer) => Math.max(peer.configuredVoters ?? 0, peer.actualVoters)));
  const voters = Math.max(configuredVoters, storedVoters, peerVoters);
  if (configuredVoters > 0) return { kind: 'use', replicas: copies ?? votersToReplicas(voters) };
  const joinsLoneNode = joinedReplicas === undefined && peers.some(isOwnVoter);
  if (joinsLoneNode || (storedVoters === 1 && peers.some(isOtherVoter))) {
    return { kind: 'refuse', reason: explainMissingVoters(setup) };
  }
  if (voters === 0 && joinedReplicas === undefined) return chooseWithoutVoters(setup);
  return { kind: 'use', replicas: copies ?? (joinedReplicas === 3 ? 3 : votersToReplicas(voters)) };
}

function chooseWithStore({ copies, peers }: NodeSetup): VoterChoice {
  const other = peers.find(({ hasData }) => hasData);
  if (copies !== undefined || other === undefined) return { kind: 'use', replicas: copies ?? 1 };
  return { kind: 'refuse', reason: explainMissingCopies(other) };
}

function chooseWithoutVoters(setup: NodeSetup): VoterChoice {
  const { copies = 1, namedNodes, peers } = setup;
  const isAlone = namedNodes === 1 && !peers.some(({ hasData }) => hasData);
  const reason = explainMissingVoters(setup);
  if (!isAlone && peers.length + 1 >= namedNodes) return { kind: 'refuse', reason };
  // A node that asks for replicas expects voters, and need not learn the number from them.
  if (copies > 1) return { kind: 'use', replicas: copies };
  return isAlone ? { kind: 'found' } : { kind: 'wait', reason };
}

/** A node without data that names voters may only be a client of this node's registry. */
function isOtherVoter({ hasData, configuredVoters = 0, actualVoters }: PeerSetup): boolean {
  return actualVoters > 0 || (hasData && configuredVoters > 0);
}

/** True for a node that has become the only voter because it was alone, and not by its options. */
export function isOwnVoter({ configuredVoters, actualVoters }: PeerSetup): boolean {
  return configuredVoters === 0 && actualVoters === 1;
}

/** Says which line the options lack. */
export function explainMissingVoters({ address, peers }: Pick<NodeSetup, 'address' | 'peers'>): string {
  const dataPeers = peers.filter(({ hasData }) => hasData);
  const known = [address, ...dataPeers.map((peer) => peer.address)].toSorted();
  const list = [...known, 'HOST:PORT', 'HOST:PORT'].slice(0, 3).join(', ');
  const threeVoters = `For three replicas, add \`registry: [${list}]\` to these three nodes (flag: --registry; in a program: registry: { voters: [...] })`;
  const other = dataPeers[0];
  const voter = peers.find(({ actualVoters }) => actualVoters > 0);
  if (other === undefined && voter !== undefined) {
    return `this node is its own voter, and ${voter.name} has started a second registry. Remove the option \`registry\` there`;
  }
  if (other === undefined) {
    return `this node has a data directory and expects other nodes, but has found no voter of the registry. If no other node has a data directory, add \`registry: true\`. ${threeVoters}`;
  }
  return (
    `this node and ${other.name} both have a data directory, and several such nodes need the same voters. ${threeVoters}, and see "Grow from one node to three" in the production guide. ` +
    'For one replica, add `registry: true` to the node that has run first. ' +
    `If ${other.name} belongs to another project, give this node a \`label\` of its own`
  );
}

function explainMissingCopies({ name }: PeerSetup): string {
  return `this node and ${name} both have a data directory, and an external registry has no voters from which the number of replicas could follow. Add \`copies: 3\` to all such nodes, or \`copies: 1\` if there are fewer than three`;
}
