import { type ChildProcess, fork } from 'node:child_process';
import { createInterface } from 'node:readline';
import { isRecord } from '../../config/field-errors.ts';
import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { Terminal } from '../../host/commands/terminal.ts';
import { consoleTokenVariable } from '../../node/logins/console-token-file.ts';
import { devChildVariable, devStopMaxMs } from './dev-child.ts';
import type { NodePlan } from './node-plan.ts';

type Fields = Readonly<Record<string, unknown>>;

const startMaxMs = 120_000;
/** The kinds of lines that `scalebus node --json` prints itself. All other lines come from the project's code. */
const statusKinds = /^(node|http|mqtt|rules|members|audit|joined|updated|suspect|alive|left|failed|stopped|reloaded)$/;

/**
 * One node of `scalebus dev`: a run of `scalebus node` as a child process that ends with this process. The node's
 * addresses, and the moment at which it is ready, are read from the JSON lines that it prints.
 */
export class NodeProcess {
  readonly plan: NodePlan;
  /** Logs in at the node's console while the project has no accounts. */
  readonly consoleToken: string;
  /** Resolves with the signal that ended the process, or with its exit code. */
  readonly ended: Promise<string | number>;
  address: string | undefined;
  consoleUrl: string | undefined;
  /** `mqtt://HOST:PORT` of each listener without TLS. */
  readonly brokers: string[] = [];
  readonly #terminal: Terminal;
  readonly #child: ChildProcess;
  readonly #listening: Promise<boolean>;
  #state: 'starting' | 'ready' | 'stopping' | 'ended' = 'starting';
  #wasStopped = false;

  constructor(plan: NodePlan, terminal: Terminal, consoleToken: string) {
    this.plan = plan;
    this.consoleToken = consoleToken;
    this.#terminal = terminal;
    const env = { ...terminal.env, [consoleTokenVariable]: consoleToken };
    this.#child = startCommand(['node', '--config', plan.file, '--json'], { ...terminal, env });
    this.ended = whenEnded(this.#child, terminal).finally(() => {
      this.#state = 'ended';
    });
    const { mqtt, http } = plan.config;
    // The node prints a status line for each part that has started, in the order node, http, mqtt. The last one means
    // that it is ready.
    const lastKind = mqtt === undefined ? (http === undefined ? 'node' : 'http') : 'mqtt';
    this.#listening = new Promise((resolve) => {
      readLines(this.#child, 'stdout', (line) => {
        if (this.#handleOutputLine(line) !== lastKind) return;
        if (this.#state === 'starting') this.#state = 'ready';
        resolve(true);
      });
      void this.ended.then(() => resolve(false));
    });
    readLines(this.#child, 'stderr', (line) => {
      // The command shows the link itself, because the accounts of the project may be about to end it.
      if (line.includes(consoleToken)) return;
      // Hide the log during shutdown, when nodes that stop together warn about each other.
      if (!terminal.signal.aborted) terminal.note(`[${plan.name}] ${logToText(line)}`);
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  get isReady(): boolean {
    return this.#state === 'ready';
  }

  /** True if `stop` was called, so that the exit is expected. */
  get wasStopped(): boolean {
    return this.#wasStopped;
  }

  /** Resolves when the node's ports are open. Rejects with `unavailable` if it exits first, or takes too long. */
  async ready(): Promise<void> {
    if ((await endsInTime(this.#terminal.clock, startMaxMs, this.#listening)) && (await this.#listening)) return;
    throw new ClusterError('unavailable', `the node of ${this.plan.file} has not started; the lines above say why`);
  }

  async stop(): Promise<void> {
    this.#wasStopped = true;
    if (this.#state === 'ended') return;
    this.#state = 'stopping';
    // Closing the IPC channel asks the child to shut down gracefully.
    if (this.#child.connected) this.#child.disconnect();
    if (!(await endsInTime(this.#terminal.clock, devStopMaxMs, this.ended))) this.#child.kill('SIGKILL');
    await this.ended;
  }

  /**
   * Handles a line of standard output. Returns its kind if the node itself printed it, and otherwise passes it to the
   * terminal.
   */
  #handleOutputLine(line: string): string | undefined {
    const { kind, address, url } = parseJsonObject(line) ?? {};
    if (typeof kind !== 'string' || !statusKinds.test(kind)) {
      this.#terminal.line(`[${this.plan.name}] ${line}`);
      return undefined;
    }
    if (kind === 'http' && typeof url === 'string') this.consoleUrl = url;
    if (typeof address !== 'string') return kind;
    if (kind === 'node') this.address = address;
    if (kind === 'mqtt' && isPlainMqtt(address)) this.brokers.push(`mqtt://${address}`);
    return kind;
  }
}

/**
 * Checks a config file and loads its modules in a new process, because a process loads each module only once. Throws
 * `invalid-options`.
 */
export async function checkInChildProcess({ file, config }: NodePlan, terminal: Terminal): Promise<void> {
  const child = startCommand(
    ['check', file, '--as', 'config', ...config.load.flatMap((one) => ['--load', one])],
    terminal,
  );
  const lines: string[] = [];
  for (const stream of ['stdout', 'stderr'] as const) readLines(child, stream, (line) => lines.push(line));
  const ended = whenEnded(child, terminal);
  if (!(await endsInTime(terminal.clock, devStopMaxMs, ended))) child.kill('SIGKILL');
  if ((await ended) === 0) return;
  throw new ClusterError('invalid-options', lines.join('\n') || `the modules of ${file} do not finish loading`);
}

function startCommand(words: readonly string[], { env }: Terminal): ChildProcess {
  return fork(must(process.argv[1], 'the path of this program'), words, {
    env: { ...env, [devChildVariable]: String(process.pid) },
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
  });
}

/**
 * Resolves with the signal or exit code, after the last output of the process. It does not use the `close` event, which
 * does not always fire after `disconnect()`.
 */
async function whenEnded(child: ChildProcess, terminal: Terminal): Promise<string | number> {
  const outputs = [child.stdout, child.stderr].flatMap((output) => output ?? []);
  const closed = Promise.all(outputs.map((output) => new Promise((resolve) => void output.once('close', resolve))));
  const signalOrExitCode = await new Promise<string | number>((resolve) => {
    child.once('exit', (code, signal) => resolve(signal ?? code ?? 1));
    child.on('error', (error) => {
      terminal.note(error.message);
      if (child.pid === undefined) resolve(1);
    });
  });
  // A program that the project's code has started may hold the pipes open.
  if (!(await endsInTime(terminal.clock, 2000, closed))) for (const output of outputs) output.destroy();
  return signalOrExitCode;
}

function readLines(child: ChildProcess, name: 'stdout' | 'stderr', onLine: (line: string) => unknown): void {
  const input = child[name];
  if (input !== null) createInterface({ input }).on('line', onLine);
}

function isPlainMqtt(address: string): boolean {
  return !/^(\w+:\/\/|unix:)/.test(address);
}

function parseJsonObject(line: string): Fields | undefined {
  try {
    const value: unknown = JSON.parse(line);
    return isRecord(value) ? value : undefined;
  } catch {
    // The project's code may print lines that are not JSON. The caller shows them unchanged.
    return undefined;
  }
}

/**
 * Formats a JSON line of the node's standard error, either a log entry or a final error. Other lines are returned
 * unchanged.
 */
function logToText(line: string): string {
  const { kind, text, time: _time, level: _level, ...otherFields } = parseJsonObject(line) ?? {};
  if (typeof kind !== 'string' || typeof text !== 'string') {
    return typeof otherFields['message'] === 'string' && 'error' in otherFields ? otherFields['message'] : line;
  }
  // Omit `nodeName`, because the caller prefixes the line with it.
  const fields = Object.entries(otherFields).map(([name, value]) =>
    name === 'nodeName' ? '' : ` ${name}=${toJson(value)}`,
  );
  return `${kind}: ${text}${fields.join('')}`;
}
