import { ClusterError, errorText } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { after } from '../../base/clock.ts';
import { startGraceMs } from '../../base/time/start-grace.ts';
import type { GuestCommandRuntime } from '../../host/commands/command.ts';
import type { Terminal } from '../../host/commands/terminal.ts';
import { connectGuest } from '../../node/guests/connect-guest.ts';
import { createCommandRuntime } from '../command-work.ts';
import { checkPorts, type NodePlan, readNodePlan } from './node-plan.ts';
import { chooseConsoleToken } from '../../node/logins/console-token-file.ts';
import { checkInChildProcess, NodeProcess } from './node-process.ts';

/** Delay before a node that has exited is restarted. It is long enough to see what the other nodes do without it. */
const restartDelayMs = 15_000;
const requestTimeoutMs = 30_000;

/** The node processes of `scalebus dev`. */
export class DevNodes {
  readonly #terminal: Terminal;
  /** The processes by config file. */
  readonly #nodes = new Map<string, NodeProcess>();
  #startingUntilMs = 0;
  #isStopped = false;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  get all(): readonly NodeProcess[] {
    return [...this.#nodes.values()];
  }

  get isAnyReady(): boolean {
    return this.all.some(({ isReady }) => isReady);
  }

  /** True shortly after a node has started, when its resources may still be waiting for other nodes. */
  get isStarting(): boolean {
    return this.#terminal.clock.now() < this.#startingUntilMs;
  }

  /** Starts the nodes. It starts none if a file has an error or a port is taken. */
  async start(files: readonly string[]): Promise<void> {
    const plans = files.map((file) => readNodePlan(file, this.#terminal.env));
    await checkPorts(plans);
    await Promise.all(plans.map((plan) => this.#startNode(plan)));
  }

  /**
   * Restarts nodes one after the other. No node is stopped if the check finds an error. If one fails to start, the
   * remaining ones keep running.
   */
  async restart(files: readonly string[]): Promise<void> {
    const plans = files.map((file) => readNodePlan(file, this.#terminal.env));
    for (const plan of plans) {
      await checkPorts([plan], this.#nodes.get(plan.file)?.plan.ports);
      // Validates the config and its modules in a new child process.
      await checkInChildProcess(plan, this.#terminal);
    }
    // A node that is down restarts first, so that the others keep their majority.
    const rank = ({ file }: NodePlan): number => Number(this.#nodes.get(file)?.isReady);
    for (const plan of plans.toSorted((left, right) => rank(left) - rank(right))) {
      this.#terminal.line(`restarting node ${plan.name}`);
      await this.#nodes.get(plan.file)?.stop();
      await this.#startNode(plan);
    }
  }

  /** Connects to a running node with the cluster key of its file, while `run` runs. */
  async connect(run: (work: GuestCommandRuntime) => Promise<void>): Promise<void> {
    const node = this.all.find(({ isReady }) => isReady);
    if (node?.address === undefined) throw new ClusterError('unavailable', 'no node runs');
    const { key, tls } = node.plan.config.node;
    // Hide the user's login and variables, which may belong to another cluster.
    const terminal = { ...this.#terminal, env: {} };
    const connect: typeof connectGuest = (options) => connectGuest({ ...options, ...withoutUndefined({ key, tls }) });
    await createCommandRuntime(
      { terminal, connect },
      { node: node.address, timeoutMs: requestTimeoutMs, json: false },
      [],
    ).connect(run);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.all.map((node) => node.stop()));
  }

  async #startNode(plan: NodePlan): Promise<void> {
    if (this.#isStopped) throw new ClusterError('cancelled', 'the command has ended');
    // A restart keeps the token, so that an open page stays logged in.
    const consoleToken = this.#nodes.get(plan.file)?.consoleToken ?? chooseConsoleToken(plan.config.node.data);
    const node = new NodeProcess(plan, this.#terminal, consoleToken);
    this.#nodes.set(plan.file, node);
    await node.ready();
    this.#startingUntilMs = this.#terminal.clock.now() + startGraceMs;
    this.#terminal.line(`node ${plan.name} runs as process ${node.pid}`);
    void node.ended.then((signalOrExitCode) => this.#restartAfterExit(node, signalOrExitCode));
  }

  #restartAfterExit(node: NodeProcess, signalOrExitCode: string | number): void {
    const { clock, signal } = this.#terminal;
    if (node.wasStopped || signal.aborted) return;
    const { name } = node.plan;
    const why = typeof signalOrExitCode === 'string' ? signalOrExitCode : `exit code ${signalOrExitCode}`;
    this.#terminal.line(`node ${name} has ended with ${why}; it starts again in ${restartDelayMs / 1000} s`);
    clock.setTimer(after(clock.now(), restartDelayMs), () => {
      if (node.wasStopped) return;
      this.#startNode(node.plan).catch((error: unknown) => {
        if (!this.#isStopped) this.#terminal.note(`${errorText(error)}. Save ${node.plan.file} to try again.`);
      });
    });
  }
}
