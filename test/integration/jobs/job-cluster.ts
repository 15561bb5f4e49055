import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../../../bench/harness/ports.ts';
import { quote } from '../../../scripts/gates/run-command.ts';
import { type ClusterNode, createNode } from '../../../src/index.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { compileProgram, createModuleFolder } from '../built-package.ts';
import { drawLabel, Program } from '../process-fixture.ts';
import type { JobNodeOrder } from './job-node.ts';
import type { Attempt, Loss } from './repeat-checker.ts';

export const servers: readonly string[] = ['a', 'b', 'c'];
export const workers: readonly string[] = ['worker-1', 'worker-2'];
export const concurrency = 64;
export const retry = { attempts: 2, backoff: '100ms' } as const;
/** The deadline of each step, which a busy machine must keep too. */
export const stepMs = 180_000;

export type Language = 'Node.js' | 'Python';

/** Three voters with data folders, and two workers of the job `mail`. Each is a process that can be killed. */
export class JobCluster {
  readonly #language: Language;
  readonly #folder = createModuleFolder();
  readonly #eventFile = join(this.#folder, 'events.jsonl');
  readonly #label = drawLabel();
  readonly #programs = new Map<string, Program>();
  readonly #holders = new Map<string, string>();
  #main = '';
  #ports: readonly number[] = [];
  /** Those of the consoles, and then that of the proxy. */
  #httpAddresses: readonly string[] = [];
  #producer: ClusterNode | undefined;

  constructor(language: Language) {
    this.#language = language;
  }

  /** Resolves with a further node, which runs in this process. */
  async start(): Promise<ClusterNode> {
    this.#main = await compileProgram('test/integration/jobs/job-node.ts', this.#folder);
    this.#ports = await freePorts(servers.length);
    this.#httpAddresses = (await freePorts(servers.length + 1)).map(toAddress);
    await Promise.all(servers.map((name) => this.launch(name)));
    if (this.#language === 'Python') this.#programs.set('proxy', this.#runProxy());
    await Promise.all(workers.map((name) => this.launch(name)));
    this.#producer = createNode({ ...this.#common, name: 'producer', joinTimeoutMs });
    await this.#producer.start();
    return this.#producer;
  }

  async launch(name: string): Promise<void> {
    const program = this.#language === 'Python' && workers.includes(name) ? this.#runPython(name) : this.#runNode(name);
    this.#programs.set(name, program);
    const [, holder = ''] = await program.until(/ready as (.+)\n/, 0, stepMs);
    this.#holders.set(name, holder);
  }

  async kill(name: string): Promise<void> {
    const program = this.#programs.get(name);
    if (program?.isRunning !== true) throw new Error(`${name} has ended by itself`);
    appendFileSync(this.#eventFile, `${JSON.stringify({ lost: this.#holders.get(name), atMs: Date.now() })}\n`);
    program.kill('SIGKILL');
    await program.exit();
  }

  readEvents(): (Attempt | Loss)[] {
    return (readFileSync(this.#eventFile, 'utf8').match(/.+/g) ?? []).map((line) => JSON.parse(line) as Attempt | Loss);
  }

  /** The last lines of each process. */
  describeLogs(): string {
    return Array.from(this.#programs, ([name, { errors }]) => {
      const lines = errors.split('\n').filter((line) => !/planned failure|^\s+at /.test(line));
      return [`${name}:`, ...lines.slice(-15)].join('\n');
    }).join('\n');
  }

  async stop(): Promise<void> {
    await this.#producer?.stop();
    const running = [...this.#programs.values()].filter(({ isRunning }) => isRunning);
    for (const program of running) program.kill('SIGKILL');
    await Promise.all(running.map((program) => program.exit()));
    rmSync(this.#folder, { recursive: true });
  }

  get #common() {
    return { label: this.#label, host: '127.0.0.1', port: 0, seeds: this.#ports.map(toAddress) };
  }

  #runNode(name: string): Program {
    const [options, index] = [{ ...this.#common, name }, servers.indexOf(name)];
    const [port, listen] = [this.#ports[index], this.#httpAddresses[index]];
    const order: Omit<JobNodeOrder, 'eventFile'> =
      port === undefined || listen === undefined
        ? { options: { ...options, joinTimeoutMs }, job: { concurrency, retry } }
        : {
            options: { ...options, port, data: join(this.#folder, name), registry: { voters: options.seeds } },
            listen,
          };
    return new Program(name, [this.#main, JSON.stringify({ ...order, eventFile: this.#eventFile })]);
  }

  #runPython(name: string): Program {
    const source = JSON.stringify({ job: 'mail', concurrency, lease: '15s', options: { retry } });
    const words = [`http://${this.#httpAddresses.at(-1)}`, source, this.#eventFile].map(quote).join(' ');
    const env = { PYTHONPATH: 'examples/workers', no_proxy: '127.0.0.1' };
    return new Program(name, [`exec python3 -B test/integration/jobs/job_worker.py ${words}`], { terminal: true, env });
  }

  /** Each request goes to the next node, so most results arrive at another node than their tasks came from. */
  #runProxy(): Program {
    const file = join(this.#folder, 'haproxy.cfg');
    const lines = [
      'global',
      'maxconn 200',
      'listen consoles',
      'mode http',
      `bind ${this.#httpAddresses.at(-1)}`,
      'balance roundrobin',
      'option redispatch 1',
      ...['connect', 'client', 'server'].map((side) => `timeout ${side} 50s`),
      ...servers.map((name, index) => `server ${name} ${this.#httpAddresses[index]}`),
    ];
    writeFileSync(file, `${lines.join('\n')}\n`);
    return new Program('proxy', [`exec haproxy -db -f ${quote(file)}`], { terminal: true });
  }
}

function toAddress(port: number): string {
  return `127.0.0.1:${port}`;
}
