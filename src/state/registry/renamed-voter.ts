/**
 * Delays a sole voter that may be a clone. When a single node grows into a cluster, its operator may copy its data
 * directory to the new machines. Each copy then looks like the only voter with a new name and a new address, and would
 * lead a registry of its own until it meets the original. The original may also have been renamed, so such a node is
 * not refused. Like a new voter, it waits for the other voters, and a clone stops as soon as its original is among them.
 */
import { ClusterError } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { cloneGuardOf } from '../../host/clone-guard.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { healthOf } from '../../host/node-health.ts';
import { addReadinessCheck } from '../../host/readiness.ts';
import type { RegistryServer } from './embedded/registry-server.ts';
import { readMark, soleVoterKey } from './embedded/voter-disk.ts';
import type { RegistryHostOptions } from './node-registry.ts';
import { countVoters } from './options.ts';
import { ownVoterOf } from './own-voter.ts';

type Host = FeatureHost<RegistryHostOptions>;

/** Starts the server. For a sole voter that may be a clone, it resolves immediately, and starts the server later. */
export async function startUnlessRenamed(host: Host, server: RegistryServer): Promise<void> {
  const start = async (): Promise<void> => {
    await server.start();
    if (server.voter !== undefined) rememberNode(host);
  };
  const formerName = findFormerName(host);
  if (formerName === undefined) {
    await start();
    return;
  }
  const clearWaiting = reportWaiting(host, formerName);
  awaitOtherVoters(host, () => {
    start().then(clearWaiting, (error: unknown) => {
      if (!host.stopRequested.cancelled) host.fail(ClusterError.from(error, 'internal'));
    });
  });
}

/** Returns the former name of a sole voter that has a new name and a new address, and whose options name more voters. */
function findFormerName({ storage, options, name, clusterParts: { address } }: Host): string | undefined {
  const { voters } = options.registry;
  if (storage === undefined || readMark(storage.state).voters !== 1 || voters === 'self') return undefined;
  const stored = storage.state.table('registry').get(soleVoterKey);
  if (stored === undefined || voters.length < 2 || !voters.includes(address)) return undefined;
  const [formerAddress = '', ...nameParts] = bytesToText(stored).split(' ');
  const formerName = nameParts.join(' ');
  return formerName === name || voters.includes(formerAddress) ? undefined : formerName;
}

function rememberNode(host: Host): void {
  const { storage, options, name, environment } = host;
  const { address } = host.clusterParts;
  if (storage === undefined) return;
  if (readMark(storage.state).voters !== 1 && countVoters(options.registry) !== 1 && !ownVoterOf(host).isOwnVoter) {
    return;
  }
  const table = storage.state.table('registry');
  const [stored, text] = [table.get(soleVoterKey), `${address} ${name}`];
  try {
    if (stored === undefined || bytesToText(stored) !== text) table.put(soleVoterKey, textToBytes(text));
  } catch (error) {
    // A node must start on a full disk, and the storage reports its own errors.
    environment.logger.debug('the name of the only voter was not stored', { error });
  }
}

/** Says what this node waits for, and keeps it unready, until the returned function is called. */
function reportWaiting(host: Host, formerName: string): () => void {
  const message = `it waits for the other voters, because its data directory was last used by node ${formerName} and may be a copy`;
  const remedy =
    `if ${formerName} has moved here, give this node that name, or start the other voters, which must advertise their addresses in the option registry. ` +
    'If the directory is a copy, move it aside, and keep it, because it may have data that the other lacks';
  host.environment.logger.warn(`this node does not serve yet: ${message}: ${remedy}`);
  const cleanups = [
    addReadinessCheck(host.startup, () => `registry: ${message}`),
    healthOf(host).raise({ check: 'registry', kind: 'stopped', subject: 'data directory', message, remedy }),
  ];
  return () => {
    for (const cleanup of cleanups) cleanup();
  };
}

/**
 * Calls `proceed` once this node has a link to a node with another data directory at the address of each other voter.
 * Other peers do not count, because they may be the other processes of a cloned machine. As at the first start of a
 * cluster, there is no deadline.
 */
function awaitOtherVoters(host: Host, proceed: () => void): void {
  const { links, address } = host.clusterParts;
  const { voters } = host.options.registry;
  const guard = cloneGuardOf(host);
  const isPresent = (voter: string): boolean =>
    voter === address ||
    links
      .links()
      .some(({ peer }) => peer.role === 'peer' && peer.address === voter && !guard.sharesDirectoryWith(peer));
  const check = (): void => {
    if (host.stopRequested.cancelled || guard.refusal !== undefined) return;
    if (voters !== 'self' && !voters.every(isPresent)) return;
    unlisten();
    proceed();
  };
  const unlisten = links.listen(check);
  check();
}
