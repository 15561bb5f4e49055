import pc from 'picocolors';
import { withoutUndefined } from '../base/option-checks.ts';
import { toJson } from '../base/plain-json.ts';
import { resolveBrokerSettings } from '../features/broker/broker-settings.ts';
import { connectGuest } from '../node/guests/connect-guest.ts';
import { withProcessKeptAlive, NodeClock } from '../io/nodejs/node-clock.ts';
import { createNodeEnvironment, createOptionSources } from '../node/node-environment.ts';
import { failure, type Finding } from '../host/operations-service/finding.ts';
import { checkDataDirectory, judgeMachine, readMachineInfo } from '../host/operations-service/machine-checks.ts';
import {
  checkAdvertised,
  checkPort,
  checkSeeds,
  findRunningNode,
  type NetworkDeps,
} from '../features/operations/network-checks.ts';
import { describeVersion } from '../host/operations-service/version-checks.ts';
import { resolveNodeOptions } from '../node/options/node-options.ts';
import { countProcesses } from '../node/processes/supervise.ts';
import { type Flags, readVariable } from '../config/settings.ts';
import { type Address, addressToText, findAddress } from '../base/address.ts';
import { readProcessInfo } from '../io/nodejs/process-info.ts';
import { openClient } from './login/console-client.ts';
import { findLogin, type Login } from './login/saved-login.ts';
import { type NodeConfig, resolveNodeConfig } from './node-config.ts';
import type { Terminal } from '../host/commands/terminal.ts';

const colors = { ok: pc.green, warning: pc.yellow, failed: pc.red } as const;

/**
 * `scalebus doctor`: checks whether a node with these flags could run on this machine. It examines the machine, the
 * data directory, the ports and the way to the cluster, and prints each finding. Resolves with false if a check has
 * failed. Warnings do not count.
 */
export async function runDoctor(flags: Flags, terminal: Terminal, json: boolean): Promise<boolean> {
  let hasFailed = false;
  for await (const finding of runChecks(resolveNodeConfig(flags, terminal.env), terminal)) {
    const { check, result, text, advice } = finding;
    hasFailed ||= result === 'failed';
    terminal.line(json ? toJson(finding) : `${colors[result](result.padEnd(8))}${check}: ${text}`);
    if (!json && advice !== undefined) terminal.line(`        ${advice}`);
  }
  return !hasFailed;
}

async function* runChecks(config: NodeConfig, terminal: Terminal): AsyncGenerator<Finding> {
  const { mqtt, processes = 1 } = config;
  const { host, port, data, key, acceptedKeys, tls, seeds = [] } = config.node;
  const listen = host === undefined || port === undefined ? undefined : { host, port };
  const http = findAddress(config.http?.listen ?? '');
  const security = withoutUndefined({ key, tls, acceptedKeys });
  const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
  const deps: NetworkDeps = {
    ...environment,
    clock: withProcessKeptAlive(new NodeClock()),
    connect: (address) => connectGuest({ addresses: [address], ...security, timeoutMs: 5000 }),
  };
  yield describeVersion();
  yield* judgeMachine(await readMachineInfo());
  if (data !== undefined) yield* await checkDataDirectory(data);
  // Each process listens on its own port, counted up from the configured one. Port 0 means any free port.
  const processCount = listen?.port === 0 ? 1 : countProcesses(processes);
  const linkAddresses =
    listen === undefined
      ? []
      : Array.from({ length: processCount }, (_, at) => ({ ...listen, port: listen.port + at }));
  const runningNodeName = await findOwnNode(deps, listen, config.node.name);
  for (const address of linkAddresses) yield await checkPort(deps, 'UDP', address, runningNodeName);
  const brokers =
    mqtt === undefined ? [] : resolveBrokerSettings(mqtt).listeners.filter(({ scheme }) => scheme !== 'unix');
  const unusedOwnAddresses = yield* checkLinkPorts(deps, linkAddresses, runningNodeName);
  for (const address of [http, ...brokers.map((listener) => listener.address)]) {
    if (address !== undefined) yield await checkPort(deps, 'TCP', address, runningNodeName);
  }
  yield* await checkAdvertisedAddress(deps, config.node);
  yield* checkCluster(deps, { seeds, key, unusedOwnAddresses }, terminal);
}

/**
 * Checks whether the node that this config describes is already running at `listen`, and if so returns its name. Its
 * ports are then expected to be in use. A node with another name does not count, so its port is reported as a conflict.
 */
async function findOwnNode(
  deps: NetworkDeps,
  listen: Address | undefined,
  name: string | undefined,
): Promise<string | undefined> {
  const found = listen === undefined ? undefined : await findRunningNode(deps, listen);
  return name === undefined || found === name ? found : undefined;
}

function checkAdvertisedAddress(deps: NetworkDeps, node: NodeConfig['node']): ReturnType<typeof checkAdvertised> {
  const { advertise, profile, host = profile?.host ?? '127.0.0.1' } = node;
  return checkAdvertised(deps.resolver, { advertise, host, machineHosts: readProcessInfo(host).addresses });
}

/**
 * Checks that the seeds, or the console of the user's login, can be reached. The seeds often include the node itself,
 * which cannot respond before it is started. So a seed whose address is in `unstarted` is not expected to respond.
 */
async function* checkCluster(
  deps: NetworkDeps,
  {
    seeds,
    key,
    unusedOwnAddresses: unstarted,
  }: { readonly seeds: readonly string[]; readonly key: unknown; readonly unusedOwnAddresses: ReadonlySet<string> },
  terminal: Terminal,
): AsyncGenerator<Finding> {
  const login =
    key === undefined ? findLogin(terminal.env, readVariable(terminal.env, 'SCALEBUS_NODE'), key) : undefined;
  // Seeds are checked even with a login, because the console cannot show whether this node could reach them.
  if (login === undefined || seeds.length > 0) {
    yield* await checkSeeds(deps, seeds, (address) => unstarted.has(address));
  }
  if (login !== undefined) yield* await fetchConsoleFindings(login, terminal);
}

/** Fetches the findings of the console's node about its machine and its cluster. */
async function fetchConsoleFindings(login: Login, terminal: Terminal): Promise<readonly Finding[]> {
  try {
    const client = openClient(login, terminal);
    const findings = await client.request<Finding[]>('doctor', undefined, 10_000);
    return findings.map((finding) => Object.assign(finding, { check: `${finding.check} at ${login.url}` }));
  } catch (error) {
    return [
      failure(`console ${login.url}`, error, 'use scalebus login with permission to view cluster, or scalebus logout'),
    ];
  }
}

/**
 * Checks the TCP ports on which the node would accept links from other nodes. `runningNodeName` is undefined unless the
 * node is already running. Returns the addresses of the ports on which nothing listens yet.
 */
async function* checkLinkPorts(
  deps: NetworkDeps,
  links: readonly Address[],
  runningNodeName: string | undefined,
): AsyncGenerator<Finding, ReadonlySet<string>> {
  const free: Address[] = [];
  for (const address of links) {
    const finding = await checkPort(deps, 'TCP', address, runningNodeName);
    if (finding.result === 'ok' && runningNodeName === undefined) free.push(address);
    yield finding;
  }
  return new Set(free.flatMap((address) => findOwnAddresses(address)));
}

function findOwnAddresses({ host, port }: Address): readonly string[] {
  const isWildcard = host === '0.0.0.0' || host === '::';
  const hosts = isWildcard ? ['127.0.0.1', '::1', ...readProcessInfo(host).addresses] : [host];
  return hosts.map((one) => addressToText({ host: one, port }));
}
