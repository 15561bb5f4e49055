/**
 * The network checks of `scalebus doctor`. They run on a machine whose node need not have started, and connect to other
 * nodes as a guest, which has a link but does not join the cluster. They check the local ports and the advertised name,
 * and then TCP, the cluster key, the clock and UDP with each seed, an address at which the node would join. A problem
 * is reported as a `Finding` with advice.
 */
import { SeedFinder } from '../../cluster/membership/seeds.ts';
import { type Address, addressToText, findAddress, isLoopbackHost } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';
import { findIp } from '../../base/ip-range.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import { nodeServiceName } from '../../host/node-version.ts';
import { defaultPort } from '../../cluster/membership/node-profiles.ts';
import { checkClock } from '../../host/operations-service/check-clock.ts';
import { failure, type Finding, warnUnless, weakPointToFinding } from '../../host/operations-service/finding.ts';
import {
  invokeOnNode,
  type OperationsCaller,
  operationsContract,
} from '../../host/operations-service/operations-contract.ts';
import { compareVersions } from '../../host/operations-service/version-checks.ts';
import type { ServiceInstance } from '../../cluster/rpc/api.ts';
import type { HostResolver } from '../../io/transport/host-resolver.ts';
import { mergeWeakPoints } from '../../host/node-health.ts';

/** The guest connection to a node that the checks use. */
export interface CheckingGuest extends OperationsCaller {
  readonly host: { readonly name: string; readonly address: string };
  instances(service: string): Promise<readonly Pick<ServiceInstance, 'node' | 'service' | 'tags'>[]>;
  stop(): Promise<void>;
}

/** The machine that is checked, and how it reaches a node. */
export interface NetworkDeps extends Pick<
  NodeEnvironment,
  'clock' | 'connections' | 'datagrams' | 'secrets' | 'resolver'
> {
  readonly connect: (address: string) => Promise<CheckingGuest>;
}

/**
 * Tries to listen on an address. `running` is the name of the checked node if it is already running, in which case the
 * port is expected to be in use.
 */
export async function checkPort(
  deps: NetworkDeps,
  kind: 'TCP' | 'UDP',
  address: Address,
  running?: string,
): Promise<Finding> {
  const check = `${kind} port ${addressToText(address)}`;
  try {
    const opened =
      kind === 'UDP'
        ? await deps.datagrams.bind(address)
        : await deps.connections.listen(address, (one) => one.destroy());
    await opened.close();
    return { check, result: 'ok', text: 'free' };
  } catch (error) {
    return readField(error, 'code') === 'address-in-use'
      ? warnUnless(
          running !== undefined,
          check,
          running === undefined ? 'in use' : `in use, as expected while node ${running} runs`,
          'that is right if the node runs; otherwise stop the other program or choose another port',
        )
      : failure(check, error, 'give an address of this machine, and a port that this user may open');
  }
}

/** The name of the node that listens on this local address and accepts the cluster key, if there is one. */
export async function findRunningNode(deps: NetworkDeps, { host, port }: Address): Promise<string | undefined> {
  // A port that is in use is the only cause of a warning.
  if ((await checkPort(deps, 'TCP', { host, port })).result !== 'warning') return undefined;
  const loopback = host === '::' ? '::1' : '127.0.0.1';
  const address = addressToText({ host: host === '::' || host === '0.0.0.0' ? loopback : host, port });
  // If something else holds the port, `checkPort` reports it.
  const guest = await deps.connect(address).catch(() => undefined);
  await guest?.stop();
  return guest?.host.name;
}

/** The addresses under which this node can be reached. */
export interface OwnAddress {
  readonly advertise: string | undefined;
  /** The host on which the node listens. */
  readonly host: string;
  /** The IP addresses of this machine. */
  readonly machineHosts: readonly string[];
}

/**
 * Checks that the host name that the node advertises resolves to an address on which it listens. It only warns, because
 * other machines may resolve the name differently.
 */
export async function checkAdvertised(
  resolver: Pick<HostResolver, 'resolveHost'> | undefined,
  ownAddress: OwnAddress,
): Promise<readonly Finding[]> {
  const name = findAddress(ownAddress.advertise ?? '')?.host;
  if (resolver === undefined || name === undefined || findIp(name) !== undefined) return [];
  const check = `advertised name ${name}`;
  const advice =
    'make sure that the other machines resolve it to an address that reaches this node, or correct advertise or listen';
  try {
    const found = await resolver.resolveHost(name);
    const listened = await listListenedHosts(resolver, ownAddress);
    const text = `resolves to ${found.join(', ')}`;
    if (found.some((host) => listened.includes(host))) return [{ check, result: 'ok', text }];
    const problem = found.every(isLoopbackHost) ? 'which only this machine reaches' : 'where the node does not listen';
    return [warnUnless(false, check, `${text}, ${problem}`, advice)];
  } catch (error) {
    return [{ ...failure(check, error, advice), result: 'warning' }];
  }
}

async function listListenedHosts(
  resolver: Pick<HostResolver, 'resolveHost'>,
  { host, machineHosts }: OwnAddress,
): Promise<readonly string[]> {
  if (host === '::') return machineHosts;
  if (host === '0.0.0.0') return machineHosts.filter((one) => !one.includes(':'));
  return findIp(host) === undefined ? resolver.resolveHost(host) : [host];
}

/**
 * Resolves the seeds, and checks TCP, the cluster key, the clock and UDP with each. `isUnstarted` recognizes the
 * addresses of the local node that has not started yet.
 */
export async function checkSeeds(
  deps: NetworkDeps,
  seeds: readonly string[],
  isUnstarted: (address: string) => boolean = () => false,
): Promise<readonly Finding[]> {
  const checks: Promise<readonly Finding[]>[] = [];
  const failures: Finding[] = [];
  const check = async (address: string): Promise<readonly Finding[]> =>
    isUnstarted(address)
      ? [{ check: `TCP to ${address}`, result: 'ok', text: 'the own address of this node, which does not run yet' }]
      : checkSeed(deps, address);
  await new SeedFinder({ source: seeds, defaultPort, resolver: deps.resolver }).find({
    found: (addresses) => void checks.push(...addresses.map((address) => check(address))),
    failed: (problem) => void failures.push(failure('seeds', problem, 'check the name, and the DNS of this machine')),
  });
  if (checks.length + failures.length > 0) {
    // Remove duplicates, because each seed reports the versions and single points of failure of the whole cluster.
    const found = [...failures, ...(await Promise.all(checks)).flat()];
    return [...new Map(found.map((one) => [JSON.stringify(one), one])).values()];
  }
  return [
    warnUnless(false, 'seeds', 'none, so the way to other nodes is not checked', 'give --seed with a running node'),
  ];
}

const seeLog = 'see the log of that node';

async function checkSeed(deps: NetworkDeps, address: string): Promise<readonly Finding[]> {
  const check = `TCP to ${address}`;
  let guest: CheckingGuest;
  try {
    guest = await deps.connect(address);
  } catch (error) {
    return [failure(check, error, adviseOnConnect(readField(error, 'code')))];
  }
  try {
    return await orFailure(`node ${guest.host.name}`, checkReachedSeed(deps, guest, address));
  } finally {
    await guest.stop();
  }
}

/** Advice for a failed connection. A firewall is suggested only if the node did not respond at all. */
function adviseOnConnect(code: unknown): string {
  if (code === 'unauthorized') return 'give the key of the cluster as SCALEBUS_KEY';
  const isSilent = code === 'unavailable' || code === 'deadline-exceeded';
  return isSilent ? 'start that node, and open its TCP port in the firewall' : seeLog;
}

async function checkReachedSeed(deps: NetworkDeps, guest: CheckingGuest, address: string): Promise<readonly Finding[]> {
  const { name } = guest.host;
  const versions = compareVersions(await guest.instances(nodeServiceName));
  return [
    { check: `TCP to ${address}`, result: 'ok', text: `node ${name} accepts this machine` },
    ...(await orFailure(`clock of ${name}`, checkClock(deps.clock, guest, { node: name, timeoutMs: 10_000 }))),
    ...(await orFailure(`UDP to ${address}`, checkGossip(deps, guest, address))),
    versions,
    ...(await checkWeakPoints(guest)),
  ];
}

/** Converts an error to a finding, so that it fails only this check. */
async function orFailure(check: string, findings: Promise<Finding | readonly Finding[]>): Promise<readonly Finding[]> {
  try {
    return [await findings].flat();
  } catch (error) {
    return [failure(check, error, seeLog)];
  }
}

/** Queries each member for its single points of failure. */
async function checkWeakPoints(guest: CheckingGuest): Promise<readonly Finding[]> {
  const instances = await guest.instances(operationsContract.name);
  const unresponsive: Finding[] = [];
  const lists = await Promise.all(
    instances.map(({ node }) =>
      invokeOnNode(guest, { node, timeoutMs: 3000 }, 'weakPoints', undefined).catch((error: unknown) => {
        unresponsive.push({ ...failure(`data of ${node}`, error, seeLog), result: 'warning' });
        return [];
      }),
    ),
  );
  return [...mergeWeakPoints(lists).map(weakPointToFinding), ...unresponsive];
}

/**
 * Checks UDP to the seed address and to the address that the seed advertises. A node joins through the first, but then
 * gossips with the second.
 */
async function checkGossip(deps: NetworkDeps, guest: CheckingGuest, seed: string): Promise<readonly Finding[]> {
  const { name, address } = guest.host;
  const joining = await checkUdp(deps, guest, { address: seed, host: anyHost(seed) });
  if (joining.result !== 'ok' || address === seed) return [joining];
  const { check, result, text } = await checkUdp(deps, guest, { address, host: anyHost(seed, address) });
  // Only a warning: this machine may reach the cluster through a forwarded port, and run no node.
  const advice = `node ${name} advertises this address: make sure that each machine with a node resolves and reaches it`;
  return [joining, warnUnless(result === 'ok', check, text, advice)];
}

/** The wildcard host to bind a socket to, so that it can reach all of these addresses. */
function anyHost(...addresses: readonly string[]): string {
  return addresses.some((address) => address.startsWith('[')) ? '::' : '0.0.0.0';
}

/** Sends a random token that the node was asked to echo, up to three times. */
async function checkUdp(
  { clock, datagrams, secrets }: NetworkDeps,
  guest: CheckingGuest,
  { address, host }: { readonly address: string; readonly host: string },
): Promise<Finding> {
  const check = `UDP to ${address}`;
  const socket = await datagrams.bind({ host, port: 0 });
  try {
    for (let attempt = 0; attempt < 3; attempt += 1) {
      const token = secrets.randomBytes(16);
      await invokeOnNode(guest, { node: guest.host.name, timeoutMs: 10_000 }, 'expectDatagram', token);
      const wasEchoed = await waitFor(clock, 1000, (done) => {
        socket.listen((_from, bytes) => (bytes.join(',') === token.join(',') ? done() : undefined));
        socket.send(address, token);
      });
      if (wasEchoed) return { check, result: 'ok', text: 'passes both ways' };
    }
    return {
      check,
      result: 'failed',
      text: 'no answer',
      advice: 'open this port for UDP too, in the firewall and the network policy',
    };
  } finally {
    await socket.close();
  }
}
