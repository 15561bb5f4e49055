import pc from 'picocolors';
import { withoutUndefined } from '../core/option-checks.js';
import { toJson } from '../core/plain-json.js';
import { resolveBrokerSettings } from '../features/broker/broker-settings.js';
import { connectGuest } from '../node/guests/connect-guest.js';
import { holdProcess, NodeClock } from '../io/nodejs/node-clock.js';
import { createNodeEnvironment, createOptionSources } from '../node/node-environment.js';
import type { Finding } from '../features/operations/finding.js';
import { checkDataFolder, judgeMachine, readMachineFacts } from '../features/operations/machine-checks.js';
import { checkPort, checkSeeds, type NetworkDeps } from '../features/operations/network-checks.js';
import { resolveNodeOptions } from '../node/options/node-options.js';
import { countProcesses } from '../node/processes/supervise.js';
import type { Flags } from '../config/settings.js';
import { type Address, addressToText, findAddress } from '../core/address.js';
import { readProcessFacts } from '../io/nodejs/process-facts.js';
import { type NodeConfig, resolveNodeConfig } from './node-config.js';
import type { Terminal } from '../host/commands/terminal.js';

const colors = { ok: pc.green, warning: pc.yellow, failed: pc.red } as const;

/** `scalebus doctor`. Resolves with false if a node could not work here. Warnings do not count. */
export async function examine(flags: Flags, terminal: Terminal, json: boolean): Promise<boolean> {
  let hasFailed = false;
  for await (const finding of runChecks(resolveNodeConfig(flags, terminal.env))) {
    const { check, result, text, advice } = finding;
    hasFailed ||= result === 'failed';
    terminal.line(json ? toJson(finding) : `${colors[result](result.padEnd(8))}${check}: ${text}`);
    if (!json && advice !== undefined) terminal.line(`        ${advice}`);
  }
  return !hasFailed;
}

async function* runChecks(config: NodeConfig): AsyncGenerator<Finding> {
  const { mqtt, processes = 1 } = config;
  const { host, port, data, key, acceptedKeys, tls, seeds = [] } = config.node;
  const listen = host === undefined || port === undefined ? undefined : { host, port };
  const http = findAddress(config.http?.listen ?? '');
  const security = withoutUndefined({ key, tls, acceptedKeys });
  const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
  const deps: NetworkDeps = {
    ...environment,
    clock: holdProcess(new NodeClock()),
    connect: (address) => connectGuest({ addresses: [address], ...security, timeoutMs: 5000 }),
  };
  yield* judgeMachine(await readMachineFacts());
  if (data !== undefined) yield* await checkDataFolder(data);
  const length = listen?.port === 0 ? 1 : countProcesses(processes);
  const links = listen === undefined ? [] : Array.from({ length }, (_, at) => ({ ...listen, port: listen.port + at }));
  for (const address of links) yield await checkPort(deps, 'UDP', address);
  const brokers =
    mqtt === undefined ? [] : resolveBrokerSettings(mqtt).listeners.filter(({ scheme }) => scheme !== 'unix');
  const unstarted = yield* checkLinkPorts(deps, links);
  for (const address of [http, ...brokers.map((listener) => listener.address)]) {
    if (address !== undefined) yield await checkPort(deps, 'TCP', address);
  }
  yield* await checkSeeds(deps, seeds, (address) => unstarted.has(address));
}

/** Returns the addresses of the free ports: no node can answer there before its start. */
async function* checkLinkPorts(
  deps: NetworkDeps,
  links: readonly Address[],
): AsyncGenerator<Finding, ReadonlySet<string>> {
  const free: Address[] = [];
  for (const address of links) {
    const finding = await checkPort(deps, 'TCP', address);
    if (finding.result === 'ok') free.push(address);
    yield finding;
  }
  return new Set(free.flatMap((address) => findOwnAddresses(address)));
}

function findOwnAddresses({ host, port }: Address): readonly string[] {
  const isEvery = host === '0.0.0.0' || host === '::';
  const hosts = isEvery ? ['127.0.0.1', '::1', ...readProcessFacts(host).addresses] : [host];
  return hosts.map((one) => addressToText({ host: one, port }));
}
