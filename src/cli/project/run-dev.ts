import { existsSync } from 'node:fs';
import { findSettings, readVariable } from '../../config/settings.ts';
import { onAbort, unlessAborted } from '../../base/abort-listener.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { isFailover } from '../../base/failures.ts';
import { every } from '../../base/time/every.ts';
import { retry, type RetryPlan } from '../../base/time/retry.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { GuestCommandRuntime } from '../../host/commands/command.ts';
import type { Terminal } from '../../host/commands/terminal.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import { configFields, flagFields } from '../config-fields.ts';
import { toAlarmLine } from './alarm-line.ts';
import { toLoginUrl } from '../../node/logins/console-token-file.ts';
import { DevDevices } from './dev-devices.ts';
import { DevNodes } from './dev-nodes.ts';
import { applyResources } from './dev-resources.ts';
import { SaveDetector } from './file-stamps.ts';
import { findNodeFiles, layout } from './project-layout.ts';

const pollIntervalMs = 250;
const parentPid = process.ppid;

/**
 * `scalebus dev`: runs the project in the current directory until the command is interrupted or its parent process
 * exits.
 */
export async function runDev(baseTerminal: Terminal): Promise<void> {
  const stopController = new AbortController();
  const terminal = { ...withoutNodeVariables(baseTerminal), signal: stopController.signal };
  const files = findNodeFiles('.');
  if (files.length === 0) {
    const text = `this directory has no ${layout.node} and no files in ${layout.nodes}/: run scalebus init first`;
    throw new ClusterError('invalid-options', text);
  }
  if (!existsSync(layout.secrets)) {
    terminal.note(`there is no directory ${layout.secrets}; scalebus init makes new secrets`);
  }
  const project = new RunningProject(files, terminal);
  const unlisten = onAbort(baseTerminal.signal, () => stopController.abort());
  // npx does not forward SIGTERM, so poll for the exit of the parent, which changes `ppid`.
  const stopPollingParent = every(withProcessKeptAlive(new NodeClock()), pollIntervalMs, () => {
    if (process.ppid === parentPid || stopController.signal.aborted) return;
    terminal.line('the process that has started this command has ended');
    stopController.abort();
  });
  const running = project.run();
  try {
    await unlessAborted(running, terminal.signal);
  } catch (error) {
    if (!terminal.signal.aborted) throw error;
  } finally {
    if (terminal.signal.aborted) {
      terminal.line('shutting the nodes down gracefully; a second Ctrl-C does not wait for them');
    }
    await project.stop();
    // Stop again, because the interrupted run may have started devices in the meantime.
    await Promise.allSettled([running]);
    await project.stop();
    stopPollingParent();
    unlisten();
  }
  terminal.line('stopped');
}

/**
 * Runs the nodes, resources and simulated devices of a project, and polls its files. When a file is saved, it restarts
 * the nodes or applies the resources. A failure after the start is only reported, and the next save tries again.
 */
class RunningProject {
  readonly #files: readonly string[];
  readonly #terminal: Terminal;
  readonly #nodes: DevNodes;
  readonly #devices = new DevDevices();
  readonly #changeDetector = new SaveDetector();
  /** Config files whose nodes have not restarted since the last save, because of an error. */
  readonly #filesAwaitingRestart = new Set<string>();

  constructor(files: readonly string[], terminal: Terminal) {
    this.#files = files;
    this.#terminal = terminal;
    this.#nodes = new DevNodes(terminal);
  }

  async run(): Promise<void> {
    // The first call only records the current state of the files.
    this.#detectChanges();
    await this.#nodes.start(this.#files);
    const alarms = this.#showAlarms();
    await this.#applyResources();
    await this.#updateSimulatedDevices();
    for (const line of this.#usageLines()) this.#terminal.line(line);
    while (await this.#pause(pollIntervalMs)) await this.#applyChanges();
    await alarms;
  }

  async stop(): Promise<void> {
    await this.#devices.stop();
    await this.#nodes.stop();
  }

  /**
   * Returns which parts of the project were saved since the last call. A node must restart if its config file has
   * changed, and all nodes must if the code of the services has.
   */
  #detectChanges() {
    const detector = this.#changeDetector;
    const servicesChanged = detector.consumeChange('services', [layout.services]);
    return {
      nodes: this.#files.filter((file) => detector.consumeChange(file, [file]) || servicesChanged),
      hasOtherNodes:
        detector.consumeChange('nodes', [layout.node, layout.nodes]) &&
        String(findNodeFiles('.')) !== String(this.#files),
      hasResources: detector.consumeChange('resources', [layout.resources, layout.secrets]),
      hasSimulation: detector.consumeChange('simulation', [layout.simulation]),
    };
  }

  async #applyChanges(): Promise<void> {
    const { nodes, hasOtherNodes, hasResources, hasSimulation } = this.#detectChanges();
    if (hasOtherNodes) {
      this.#terminal.line('The directory has other node files now. To run these, start scalebus dev again.');
    }
    const changed = nodes.filter((file) => existsSync(file));
    const wasDown = !this.#nodes.isAnyReady;
    if (changed.length > 0) await this.#restart(changed);
    // The restart has failed and has printed its error. Without a running node nothing can be applied, so the resources
    // and devices wait for the next successful restart.
    if (changed.length > 0 && !this.#nodes.isAnyReady) return;
    if (hasResources || (wasDown && changed.length > 0)) await this.#applyResources();
    if (hasResources || hasSimulation || changed.length > 0) await this.#updateSimulatedDevices();
  }

  #restart(files: readonly string[]): Promise<void> {
    for (const file of files) this.#filesAwaitingRestart.add(file);
    const outcome = (): string =>
      this.#nodes.isAnyReady ? 'Nodes that have not restarted run on as they were.' : 'No node runs.';
    return this.#runAndReport(outcome, async () => {
      await this.#nodes.restart([...this.#filesAwaitingRestart].filter((file) => existsSync(file)));
      this.#filesAwaitingRestart.clear();
    });
  }

  #applyResources(): Promise<void> {
    const codeKey = readVariable(this.#terminal.env, 'SCALEBUS_CODE_KEY');
    const waitWhileStarting = async (): Promise<boolean> => this.#nodes.isStarting && this.#pause(pollIntervalMs);
    return this.#runAndReport(
      () => 'The resources that were applied before run on.',
      () => this.#withCluster((runtime) => applyResources(runtime, codeKey, waitWhileStarting)),
    );
  }

  #updateSimulatedDevices(): Promise<void> {
    const brokers = this.#nodes.all.flatMap((node) => node.brokers);
    return this.#runAndReport(
      () => 'The simulated devices do not follow their file.',
      () => this.#withCluster((runtime) => this.#devices.update(runtime, brokers)),
    );
  }

  /** Runs `run` with a connection to one of the nodes, and retries while the cluster is unavailable. */
  #withCluster(run: (runtime: GuestCommandRuntime) => Promise<void>): Promise<void> {
    const { clock, signal } = this.#terminal;
    const plan: RetryPlan = {
      budget: 'dev',
      pause: 2000,
      isIdempotent: true,
      untilMs: Infinity,
      wake: (done) => onAbort(signal, done),
      onRetry: (error, attempt) => {
        // Limit the number of attempts instead of the time, because each attempt is slow on a busy machine.
        if (attempt === 6 || signal.aborted) throw error;
        this.#terminal.note(`waiting for the cluster: ${withoutCode(errorText(error))}`);
      },
    };
    return retry(clock, plan, () => {
      signal.throwIfAborted();
      return this.#nodes.connect(run);
    });
  }

  /**
   * Runs `work`, and prints its error instead of throwing it. `outcome` returns a sentence on the state in which the
   * failure leaves the project.
   */
  async #runAndReport(outcome: () => string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (this.#terminal.signal.aborted) return;
      for (const line of withoutCode(errorText(error)).split('\n')) this.#terminal.note(line);
      this.#terminal.note(`${outcome()} Save the file to try again.`);
    }
  }

  /** Prints alarms until the command ends, and subscribes again whenever the connected node goes away. */
  async #showAlarms(): Promise<void> {
    const terminal = this.#terminal;
    do {
      try {
        await this.#nodes.connect(async ({ guest }) => {
          for await (const { value } of guest.subscribe(['/alarm/**'], { signal: terminal.signal })) {
            const line = toAlarmLine(value);
            if (line !== undefined) terminal.line(line);
          }
        });
      } catch (error) {
        // The exit of a node is reported elsewhere.
        if (!isFailover(error) && !terminal.signal.aborted) terminal.note(`alarms are not shown: ${errorText(error)}`);
      }
    } while (await this.#pause(1000));
  }

  /** Resolves with false when the command is interrupted. */
  async #pause(durationMs: number): Promise<boolean> {
    const { clock, signal } = this.#terminal;
    if (!signal.aborted) await waitFor(clock, durationMs, (done) => onAbort(signal, done));
    return !signal.aborted;
  }

  #usageLines(): readonly string[] {
    const brokers = this.#nodes.all.flatMap((node) => node.brokers);
    const password = `${layout.secrets}/admin-password`;
    const hasAdmin = existsSync(password);
    const urls = this.#nodes.all.flatMap(({ consoleUrl, consoleToken }) =>
      consoleUrl === undefined || hasAdmin ? (consoleUrl ?? []) : toLoginUrl(consoleUrl, consoleToken),
    );
    const login = [
      `Log in    as admin, with the password in the file ${password}`,
      `Commands  npx scalebus login ${urls[0]} --user admin < ${password}`,
    ];
    return [
      '',
      ...(urls.length === 0 ? [] : [`Console   ${urls.join('  ')}`, ...(hasAdmin ? login : [])]),
      ...(brokers.length === 0 ? [] : [`MQTT      ${brokers.join('  ')}`]),
      '',
      'Saved files are applied. Ctrl-C stops everything.',
    ];
  }
}

/**
 * The only variable for nodes that `scalebus dev` does not hide. It holds a secret that is needed to apply resources
 * that contain code. That secret is in no project file, and the nodes must have the same one as this command.
 */
const inheritedVariable = 'SCALEBUS_CODE_KEY';

/**
 * Returns the terminal without the variables that configure a node, and lists them in a note. They would override the
 * files, and may be meant for another cluster. A node of the project would then join that cluster and give it the
 * sample accounts and devices.
 */
function withoutNodeVariables(terminal: Terminal): Terminal {
  const ignored = findSettings({ ...flagFields.shape, ...configFields.shape })
    .flatMap(({ field }) => field.traits.variable ?? [])
    .filter((name) => name !== inheritedVariable && readVariable(terminal.env, name) !== undefined);
  if (ignored.length === 0) return terminal;
  terminal.note(
    `dev takes the settings of its nodes only from their files, and ignores ${ignored.toSorted().join(', ')}`,
  );
  return {
    ...terminal,
    env: Object.fromEntries(Object.entries(terminal.env).filter(([name]) => !ignored.includes(name))),
  };
}
