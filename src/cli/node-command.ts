import { timeToText } from '../base/date-text.ts';
import { ClusterError, readField } from '../base/errors.ts';
import { escapeControls } from '../base/log-text.ts';
import type { Logger } from '../base/logger.ts';
import type { ClusterNode } from '../node/cluster-node.ts';
import { createNode } from '../node/create-node.ts';
import { readRegistryConfig } from '../state/registry/registry-config.ts';
import { createConsole } from '../console/create-console.ts';
import { createMqttBroker } from '../features/broker/mqtt-broker.ts';
import { checkRules, startRules } from '../features/rules/node-rules.ts';
import { loadProducts } from '../features/devices/products/load-products.ts';
import { loadProtocols } from '../features/devices/commands/load-protocols.ts';
import { wasDrained } from '../host/operations-service/drain.ts';
import type { NodeProgress } from '../node/processes/supervised-process.ts';
import { isSupervised } from '../io/transport/socket-listening.ts';
import { formatTags } from '../node/commands/members-table.ts';
import { loadExtensions, type NodeExtensions } from './load-extensions.ts';
import type { NodeConfig } from './node-config.ts';
import { terminalLogger } from './terminal-logger.ts';
import { toJson } from '../base/plain-json.ts';
import { type Terminal } from '../host/commands/terminal.ts';
import { reportDroppedLinesTo } from '../io/nodejs/print-or-drop.ts';
import { WatchedFiles } from '../io/nodejs/watched-files.ts';
import { hostOf } from '../host/host-of.ts';
import { auditOf } from '../host/node-audit.ts';
import { noteOpening } from '../host/readiness.ts';

/**
 * `scalebus node`: runs a node with its extensions, rules and devices until the command is interrupted.
 *
 * With `--processes`, the first process becomes a *supervisor*, which runs no node itself and starts the others. Each
 * of them comes here again, with `isSupervised()` true.
 */
export async function runNode(baseConfig: NodeConfig, baseTerminal: Terminal, json: boolean): Promise<void> {
  const terminal = isSupervised() && !json ? withProcessNumber(baseTerminal) : baseTerminal;
  const config = await withRegistryFile(baseConfig, terminal);
  const { logLevel, logFormat: _format, ...others } = config.node;
  const options = { ...others, logger: terminalLogger(terminal, json, logLevel) };
  reportDroppedLinesTo(options.logger);
  if (!isSupervised()) for (const warning of config.warnings) options.logger.warn(warning, {});
  if (config.processes !== undefined && !isSupervised()) {
    const { supervise } = await import('../node/processes/supervise.ts');
    return supervise(config.processes, options, terminal.signal);
  }
  const processField = isSupervised() ? { process: Number(terminal.env['SCALEBUS_PROCESS']) } : {};
  const printStatus: PrintStatus = (kind, fields) => {
    const time = timeToText(terminal.clock.wallMs());
    // A plain line has no timestamp, because scripts read its first and last word.
    const text = `${kind} ${fieldValuesToText(fields)}`;
    terminal.line(escapeControls(json ? toJson({ kind, ...fields, ...processField, time }) : text));
  };
  // On SIGHUP, a supervisor replaces its processes instead.
  if (!isSupervised()) reloadOnSighup(terminal, options.logger, printStatus);
  const extensions = await withDevices(await loadExtensions(config.load), config);
  const { steps, functions, protocol } = extensions;
  const resources = { ...options.resources, steps, functions, protocol };
  const run = { config, terminal, extensions, printStatus };
  if (!isSupervised()) return runUntilStopped(createNode({ ...options, resources }), run);
  const { runSupervised } = await import('../node/processes/supervised-process.ts');
  return runSupervised({ ...options, resources }, (node, progress) => runUntilStopped(node, run, progress));
}

/** Reloads the watched files on SIGHUP, which the hooks of certbot and logrotate send. */
function reloadOnSighup(terminal: Terminal, logger: Logger, printStatus: PrintStatus): void {
  terminal.onReload?.(() => {
    logger.info('SIGHUP reads certificates, passwords and ACL files; the config file needs a restart', {
      requested: true,
    });
    void WatchedFiles.readAllNow().then((files) => printStatus('reloaded', { files }));
  });
}

/** Prefixes notes with the process number, because all processes write to one terminal. */
function withProcessNumber(terminal: Terminal): Terminal {
  const prefix = `[${terminal.env['SCALEBUS_PROCESS']}] `;
  return { ...terminal, note: (text) => terminal.note(prefix + text) };
}

interface NodeRun {
  readonly config: NodeConfig;
  readonly terminal: Terminal;
  readonly extensions: NodeExtensions;
  readonly printStatus: PrintStatus;
}

/**
 * Starts a node and runs it until it stops. `progress` reports the stages of the start to the supervisor, if there is
 * one.
 */
async function runUntilStopped(node: ClusterNode, run: NodeRun, progress?: NodeProgress): Promise<void> {
  const { config, terminal, extensions, printStatus: say } = run;
  auditOf(node).listen((entry) => say('audit', { entry }));
  // Load the files first, so that an error in them is reported before any other node sees this one.
  if (config.products !== undefined) await loadProducts(node, config.products);
  await checkRules(node, config.rules, extensions);
  try {
    if (!(await startNode(node, terminal.signal))) return;
    say('node', { name: node.name, address: node.address });
    const stoppedByItself = watchMembers(node, say);
    progress?.onJoined();
    await startFeatures(node, config, { extensions, say });
    progress?.onReady();
    // Wait for an interrupt (`asked`), or for the node to stop by itself (`replaced`). A node stops by itself when an
    // operator drains it, which is no error, when it loses its registry session, or when another node takes its name.
    if ((await Promise.race([whenAborted(terminal.signal), stoppedByItself])) === 'replaced' && !wasDrained(node)) {
      if (readField(config.node.registry, 'onLost') === 'stop' && node.registry.state === 'lost') {
        throw new ClusterError(
          'quorum-lost',
          `node ${node.name} stopped, because its session with the registry was lost`,
        );
      }
      throw new ClusterError(
        'name-taken',
        `node ${node.name} stopped, because another node of the same name has started`,
      );
    }
  } catch (error) {
    // A node also stops with an error of its own, as when its data directory turns out to be a copy. That is the cause.
    throw hostOf(node).failure ?? error;
  } finally {
    await node.stop();
    if (terminal.signal.aborted || wasDrained(node)) say('stopped', { name: node.name });
  }
}

/** Prints a status event on standard output. */
type PrintStatus = (kind: string, fields: Readonly<Record<string, unknown>>) => void;

/** Starts the node. Resolves with false when the command is interrupted first. */
async function startNode(node: ClusterNode, signal: AbortSignal): Promise<boolean> {
  const stop = (): void => void node.stop();
  signal.addEventListener('abort', stop, { once: true });
  try {
    await node.start();
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    signal.removeEventListener('abort', stop);
  }
  return !signal.aborted;
}

async function startFeatures(
  node: ClusterNode,
  { rules: files, http, mqtt, node: options }: NodeConfig,
  { extensions, say: printStatus }: { readonly extensions: NodeExtensions; readonly say: PrintStatus },
): Promise<void> {
  // Make the node report that it is not ready until the broker listens. If a step below fails, the callback is never
  // called, which is harmless because the command then ends.
  const markBrokerReady = mqtt === undefined ? undefined : noteOpening(node.startup, 'mqtt broker');
  await extensions.start(node);
  const { steps, functions } = extensions;
  const expressionStepsMax = options.resources?.expressionStepsMax;
  const rules = files.length > 0 ? startRules(node, files, { steps, functions, expressionStepsMax }) : undefined;
  if (rules !== undefined) node.startup.add('rule files', rules);
  if (http !== undefined) {
    const httpConsole = createConsole(node, http);
    await httpConsole.start();
    printStatus('http', { url: httpConsole.url });
  }
  if (rules !== undefined) printStatus('rules', { names: (await rules).names });
  if (mqtt === undefined) return;
  const { protocol } = extensions;
  const { devices = true } = mqtt;
  // `devices` enables the broker's gateway for devices, as a boolean or as options. Add the loaded protocol to it.
  const gateway =
    protocol === undefined || devices === false ? devices : { ...(devices === true ? {} : devices), protocol };
  const broker = createMqttBroker(node, { ...mqtt, devices: gateway });
  await broker.start();
  markBrokerReady?.();
  for (const url of broker.urls) printStatus('mqtt', { address: url.replace('mqtt://', '') });
}

/** Combines the device protocols of `--devices` with the one that a loaded module exports. */
async function withDevices(extensions: NodeExtensions, { devices }: NodeConfig): Promise<NodeExtensions> {
  if (devices === undefined) return extensions;
  return { ...extensions, protocol: await loadProtocols([extensions.protocol ?? [], devices].flat()) };
}

/** Adds the registry options from `--registry-config`. Those of the node's own config override them. */
async function withRegistryFile(config: NodeConfig, { env }: Terminal): Promise<NodeConfig> {
  if (config.registryConfig === undefined) return config;
  const { registry: inlineRegistry } = config.node;
  const registry = {
    ...(await readRegistryConfig(config.registryConfig, env)),
    ...(typeof inlineRegistry === 'object' ? inlineRegistry : {}),
  };
  return { ...config, node: { ...config.node, registry } };
}

/**
 * Prints every change of the membership. Resolves when the node has stopped by itself, for example because another node
 * took its name.
 */
function watchMembers(node: ClusterNode, printStatus: PrintStatus): Promise<'replaced'> {
  return new Promise((resolve) => {
    node.members$.subscribe({
      next: (event) => {
        if (event.kind === 'snapshot') {
          return printStatus('members', { names: event.members.map((member) => member.name) });
        }
        const { name, address } = event.member;
        const tags = formatTags(event.member, false);
        return printStatus(event.kind, { name, address, ...(tags.length === 0 ? {} : { tags }) });
      },
      complete: () => resolve('replaced'),
    });
  });
}

function whenAborted(signal: AbortSignal): Promise<'asked'> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve('asked');
    else signal.addEventListener('abort', () => resolve('asked'), { once: true });
  });
}

function fieldValuesToText(fields: Readonly<Record<string, unknown>>): string {
  return Object.values(fields)
    .map((value) => (Array.isArray(value) ? value.join(', ') : value))
    .map((value) => (typeof value === 'string' ? value : toJson(value)))
    .join(' ');
}
