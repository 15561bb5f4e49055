/** Runs whole nodes in separate processes and collects their reports, for effects that a simulation cannot show. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { freePort } from '../harness/ports.ts';

/** What a process of the crew is started with. */
export interface CrewSpec {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly seeds: readonly string[];
  readonly profile: 'local' | 'lan' | 'wan';
  readonly label: string;
  readonly joinTimeoutMs: number;
}

/** A command for a process. `subject` is the member that it is about. */
export type CrewOrder = { readonly subject: string } & (
  | { readonly kind: 'stall'; readonly stallMs: number; readonly where: StallPlace }
  | { readonly kind: 'publish' | 'call'; readonly text: string }
  | { readonly kind: 'usage' | 'watch' }
);

/** Where in a turn of the event loop a stall begins. */
export type StallPlace = 'timer' | 'io' | 'immediate';

/** Every place of a stall. */
export const stallPlaces: readonly StallPlace[] = ['timer', 'io', 'immediate'];

/** A report of a process: a member that it knew at the start (`known`), a member event, or the result of a command. */
export interface CrewReport {
  readonly kind: string;
  readonly observer: string;
  readonly subject: string;
  readonly epoch?: number;
  readonly incarnation?: number;
  readonly text?: string;
  readonly atMs: number;
}

/** A process of the crew. */
export interface CrewMember {
  readonly name: string;
  readonly child: ChildProcess;
  readonly epoch: number;
  /** Whom it knew when its start had resolved. */
  readonly atStart: readonly string[];
}

const ownScript = fileURLToPath(
  new URL(`crew-member.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url),
);

/** Processes that were started one after the other. */
export class Crew {
  readonly reports: CrewReport[] = [];
  readonly #members = new Map<string, CrewMember>();
  readonly #ports: readonly number[];
  readonly #label = `crew-${process.pid}-${Math.random().toString(36).slice(2)}`;
  /** The last report of each observer about each other member. */
  readonly #views = new Map<string, Map<string, CrewReport>>();
  readonly #script: string;

  private constructor(ports: readonly number[], script: string) {
    this.#ports = ports;
    this.#script = script;
  }

  /** Starts the processes `p1`, `p2`, … and waits until all know each other. `script` is a compiled form of crew-member.ts. */
  static async start(count: number, script: string = ownScript): Promise<Crew> {
    const crew = new Crew(await Promise.all(Array.from({ length: count }, freePort)), script);
    try {
      for (let index = 1; index <= count; index += 1) await crew.join(`p${index}`);
      await crew.begin();
    } catch (error) {
      await crew.stop();
      throw error;
    }
    return crew;
  }

  get members(): readonly CrewMember[] {
    return [...this.#members.values()];
  }

  get names(): readonly string[] {
    return [...this.#members.keys()];
  }

  get(name: string): CrewMember {
    const member = this.#members.get(name);
    if (member === undefined) throw new Error(`there is no process ${name}`);
    return member;
  }

  all(kind: string, from = 0): readonly CrewReport[] {
    return this.reports.slice(from).filter((report) => report.kind === kind);
  }

  seen(kind: string, subject: string, from = 0): readonly CrewReport[] {
    return this.all(kind, from).filter((report) => report.subject === subject);
  }

  tell(name: string, order: CrewOrder): void {
    this.get(name).child.send(order);
  }

  /** True if every process sees every other one as alive, with its current epoch. */
  agrees(): boolean {
    return this.members.every((observer) => this.members.every((subject) => this.isThereFor(observer.name, subject)));
  }

  /** True if this observer sees the member as alive, with its current epoch. */
  isThereFor(observer: string, subject: CrewMember): boolean {
    if (observer === subject.name) return true;
    const last = this.#views.get(observer)?.get(subject.name);
    return last !== undefined && presentKinds.has(last.kind) && last.epoch === subject.epoch;
  }

  async until(condition: () => boolean, what: string, maxMs: number): Promise<void> {
    const endAt = Date.now() + maxMs;
    while (!condition()) {
      if (Date.now() > endAt) throw new Error(`waited ${maxMs} ms for ${what}: ${this.#describe()}`);
      await pause(5);
    }
  }

  /** Waits until a wall-clock time, for experiments with a fixed duration. */
  async reach(wallMs: number): Promise<void> {
    while (Date.now() < wallMs) await pause(Math.min(50, wallMs - Date.now() + 1));
  }

  /** Starts one process. After `kill`, it gets the same name and address and a new epoch. */
  async join(name: string): Promise<CrewMember> {
    const port = this.#ports[Number(name.slice(1)) - 1] ?? 0;
    const seeds = this.#ports.map((one) => `127.0.0.1:${one}`);
    // Only the first process waits that long: the wait of the others ends with an answer.
    const joinTimeoutMs = this.#members.size === 0 ? 1000 : 20_000;
    const about = { host: '127.0.0.1', profile: 'local', label: this.#label, joinTimeoutMs } as const;
    const child = fork(this.#script, [JSON.stringify({ name, port, seeds, ...about } satisfies CrewSpec)], {
      execArgv: [],
    });
    this.#views.set(name, new Map());
    return new Promise((resolve, reject) => {
      child.once('exit', (code) => reject(new Error(`${name} ended with ${code}`)));
      child.on('message', (report: CrewReport) => {
        this.reports.push(report);
        if (report.kind === 'ready') {
          const member = { name, child, epoch: report.epoch ?? 0, atStart: (report.text ?? '').split(',') };
          this.#members.set(name, member);
          resolve(member);
        } else if (memberKinds.has(report.kind)) {
          this.#views.get(name)?.set(report.subject, report);
        }
      });
    });
  }

  /** Waits until all processes know each other, and clears the reports. */
  async begin(): Promise<void> {
    await this.until(() => this.agrees(), 'everyone to know everyone', 20_000);
    this.reports.length = 0;
  }

  /** Ends a process with SIGKILL, and forgets it. */
  async kill(name: string): Promise<number> {
    const { child } = this.get(name);
    const killedAt = Date.now();
    this.#members.delete(name);
    await end(child);
    return killedAt;
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map(({ child }) => end(child)));
    this.#members.clear();
  }

  #describe(): string {
    const missing = this.members.flatMap((subject) =>
      this.names
        .filter((observer) => !this.isThereFor(observer, subject))
        .map((observer) => `${observer} lacks ${subject.name}`),
    );
    return `${missing.join(', ')}; last reports ${JSON.stringify(this.reports.slice(-12))}`;
  }
}

/** The last word on a member that is there. */
export const presentKinds: ReadonlySet<string> = new Set(['known', 'joined', 'updated', 'alive']);
const memberKinds: ReadonlySet<string> = new Set([...presentKinds, 'suspect', 'left', 'failed']);

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, 'exit');
  child.kill('SIGKILL');
  await ended;
}

function pause(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}
