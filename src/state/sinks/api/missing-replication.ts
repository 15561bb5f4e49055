/**
 * Protects a cluster with replication (the option `copies`) from a new node that was started without that option. Such
 * a node would acknowledge device reports without waiting until they are stored, so it refuses clients instead.
 *
 * Two flags (*marks*) in the data directory carry the decision across a restart:
 *
 * - `alone`: the node is new, and has not met a peer yet.
 * - `without-copies`: the node was new when it met a peer with replication, and therefore refuses clients.
 */
import { ClusterError } from '../../../base/errors.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { replicationOptionOf } from '../../../host/replication-factor.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hasMark, setMark } from '../../../host/join-marks.ts';
import { replicationCapability } from '../../../host/member-traits.ts';
import { healthOf } from '../../../host/node-health.ts';
import { perNode } from '../../../host/host-of.ts';
import { addReadinessCheck } from '../../../host/readiness.ts';

const cause = 'has joined a cluster that has the option copies, and can acknowledge reports that nothing stores';
const remedy = 'give it a data directory and the same value of copies as the other nodes';
const refusalText = `this node takes no clients, because it ${cause}: ${remedy}, or copies: 1 if it is alone again`;

/** For each node: whether it refuses clients, and the brokers and gateways to notify when it starts to. */
const refusalOf = perNode('refusal of clients', (host) => ({
  isRefused: replicationOptionOf(host) === undefined && hasMark(host, 'without-copies'),
  listeners: new Listeners<string>(),
}));

/**
 * Detects a new node that joins a cluster with replication but has no option `copies`, and makes it refuse clients. The
 * result is persisted, because the other nodes may be offline at its next start. Existing members are exempt, so that
 * the option can still be turned on or off node by node.
 */
export function detectMissingReplication(host: FeatureHost): void {
  const { links, membership } = host.clusterParts;
  if (replicationOptionOf(host) !== undefined) {
    setMark(host, 'without-copies', false);
    setMark(host, 'alone', false);
    return;
  }
  if (host.storage?.isNew !== true && !hasMark(host, 'alone')) return;
  const refusal = refusalOf(host);
  /**
   * Only peers that started before this epoch are checked for replication. An epoch is a number that grows with the
   * start time of a node. At first all peers are checked.
   */
  let startedBeforeEpoch = Infinity;
  const check = (): void => {
    if (refusal.isRefused) return;
    if (hasPeerWithReplication(host, startedBeforeEpoch)) {
      refusal.isRefused = true;
      setMark(host, 'without-copies', true);
      if (refusal.listeners.size > 0) host.environment.logger.error(refusalText);
      refusal.listeners.tell(refusalText);
    } else if (startedBeforeEpoch === Infinity && links.links().some(({ peer }) => peer.role === 'peer')) {
      // This node has joined a cluster without replication. If a peer with replication starts later, the operator is
      // turning the option on node by node, and this node must keep serving. So from now on, check only the peers that
      // started before this node.
      startedBeforeEpoch = membership.self.epoch;
      setMark(host, 'alone', false);
    }
  };
  check();
  host.stopRequested.listen(links.listen(check));
}

/**
 * Throws `invalid-options` if this node's acknowledgements would guarantee less than those of the cluster that it has
 * joined.
 */
export function checkMayAcknowledge(node: Pick<HostNode, 'parts'>): void {
  if (replicationOptionOf(node) !== undefined) return;
  registerChecksOnce(node);
  if (refusalOf(node).isRefused) throw new ClusterError('invalid-options', refusalText);
}

/** Calls the listener when `checkMayAcknowledge` starts to throw. A broker or gateway MUST stop then. */
export function onClientsRefused(node: Pick<HostNode, 'parts'>, listener: (why: string) => void): Unlisten {
  return refusalOf(node).listeners.add(listener);
}

/**
 * Registers the health and readiness checks. A node that refuses clients is not ready. A node that still accepts them
 * although a peer has replication gets an `at-risk` warning, which fails `scalebus status --check`. If it has no data
 * directory, it cannot have the option `copies`, and gets only a notice.
 */
const registerChecksOnce = perNode('late join', (host) => {
  const refusal = refusalOf(host);
  // The fields that both health warnings share.
  const warning = { subject: `option copies of ${host.name}`, message: `it ${cause}`, remedy };
  healthOf(host).addCheck(() => {
    if (refusal.isRefused) {
      return [{ ...warning, kind: 'stopped', message: `it takes no clients, because it ${cause}` }];
    }
    return hasPeerWithReplication(host)
      ? [{ ...warning, kind: host.storage === undefined ? 'notice' : 'at-risk' }]
      : [];
  }, 'replicas');
  return addReadinessCheck(host.startup, () => (refusal.isRefused ? `option copies: ${remedy}` : undefined));
});

function hasPeerWithReplication({ clusterParts: { links } }: FeatureHost, startedBeforeEpoch = Infinity): boolean {
  return links
    .links()
    .some(
      ({ peer }) =>
        peer.role === 'peer' && peer.epoch < startedBeforeEpoch && peer.capabilities.has(replicationCapability),
    );
}
