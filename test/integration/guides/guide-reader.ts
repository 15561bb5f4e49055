import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { freePort } from '../../../bench/harness/ports.ts';
import { createProgram } from '../../../src/cli/commands.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { builtCommand } from '../built-package.ts';
import { Program } from '../process-fixture.ts';

/** The ports that the guides name. */
const guidePort = /\b(?:188[3-5]|7002|770[0-4]|7780|7800|8083)\b/g;

/** Between two looks, each of which can be a command with a new connection. */
const pauseMs = 200;
/** Only a test that fails waits this long. */
const waitMs = 90_000;

/** A command line that runs in its own terminal. */
export interface Job {
  /** What it has printed so far: standard output, then standard error. */
  text(): string;
  /** Ends it, and resolves with its exit code. That is Ctrl-C, or `kill -9` for a process of its own. */
  end(): Promise<number>;
  /** Resolves with the exit code when it ends by itself. */
  exit(): Promise<number>;
}

/**
 * Types the command lines of a guide into an empty folder. Made inside `describe`, it cleans up after each test.
 * Each port of the guide becomes a free one on loopback. The commands of scalebus run in this process, which costs far less time.
 */
export class GuideReader {
  /** The variables of each command. The first node sets `SCALEBUS_NODE`. */
  env: Record<string, string> = {};
  /** What the next command reads at its prompts. */
  readonly secrets: string[] = [];
  readonly #page: string;
  readonly #jobs: Job[] = [];
  readonly #ends: (() => unknown)[] = [];
  readonly #ports = new Map<string, number>();

  /** Takes the name of a guide, or the path of another page. */
  constructor(page: string) {
    this.#page = page.endsWith('.md') ? page : `docs/guide/${page}.md`;
    const before = process.cwd();
    let folder = '';
    beforeEach(() => {
      folder = mkdtempSync(join(tmpdir(), 'scalebus-guide-'));
      process.chdir(folder);
      this.env = { HOME: folder, no_proxy: '*' };
    });
    afterEach(async () => {
      await Promise.all(this.#jobs.splice(0).map((job) => job.end()));
      for (const end of this.#ends.splice(0)) await end();
      this.#ports.clear();
      process.chdir(before);
      rmSync(folder, { recursive: true });
    });
  }

  onEnd(end: () => unknown): void {
    this.#ends.push(end);
  }

  /** Sets a variable of this process until the test ends, for code that does not ask the terminal. */
  setVariable(name: string, value: string): void {
    const before = process.env[name];
    process.env[name] = value;
    this.onEnd(() => (before === undefined ? Reflect.deleteProperty(process.env, name) : (process.env[name] = before)));
  }

  block(name: string): string {
    return readNamedBlock(this.#page, name);
  }

  /** The lines of a block. The count must fit, so that no line that is added to the guide stays untried. */
  lines(name: string, count: number): string[] {
    const lines = this.block(name).split('\n');
    assert.equal(lines.length, count, `the lines of ${name} in ${this.#page}`);
    return lines;
  }

  async save(file: string, text: string): Promise<void> {
    writeFileSync(file, await this.local(text));
  }

  /** The text with the addresses of this test. */
  async local(text: string): Promise<string> {
    for (const [port] of text.matchAll(guidePort)) if (!this.#ports.has(port)) this.#ports.set(port, await freePort());
    return text.replaceAll('0.0.0.0', '127.0.0.1').replaceAll(guidePort, (port) => String(this.#ports.get(port)));
  }

  /** Runs a line to its end, and returns what it has printed. */
  async type(line = '', exitCode = 0): Promise<string> {
    const job = await this.open(line);
    assert.equal(await job.exit(), exitCode, `${line}\n${job.text()}`);
    return job.text();
  }

  /** Runs each line of a block, and returns what they have printed. */
  async typeAll(name: string): Promise<string> {
    const printed: string[] = [];
    for (const line of this.block(name).split('\n')) printed.push(await this.type(line));
    return printed.join('\n');
  }

  /** Repeats a line until it prints the pattern. */
  async repeat(line = '', pattern: RegExp): Promise<void> {
    await untilText(pattern, async () => {
      const job = await this.open(line);
      await job.exit();
      return job.text();
    });
  }

  /** Starts a line, and returns when it has printed the pattern. */
  async open(line = '', ready?: RegExp): Promise<Job> {
    const local = await this.local(/^mosquitto_[ps]ub (?!.*-p )/.test(line) ? line.replace(' ', ' -p 1883 ') : line);
    const { words, env } = splitLine(local);
    const job =
      words[0] === 'scalebus'
        ? runHere(words.slice(1), { ...this.env, ...env }, this.secrets.splice(0))
        : toJob(new Program(line, [local], { env: this.env, cwd: process.cwd(), terminal: true }));
    this.#jobs.push(job);
    if (ready !== undefined) await untilPrinted(job, ready);
    return job;
  }

  /** Starts a line with `sub`, and returns when the node has its subscription. */
  async listen(line = ''): Promise<Job> {
    const explain = `scalebus explain ${splitLine(line).words[2]?.replaceAll(/\*+/g, 'x')}`;
    const count = (await this.type(explain)).match(/^here /gm)?.length ?? 0;
    const job = await this.open(line);
    await this.repeat(explain, new RegExp(`(?:^here [^]*?){${count + 1}}`, 'm'));
    return job;
  }

  /** Starts the node of a line, which joins the first one. Only a node with a `process` of its own can be killed. */
  async node(line = '', where: 'here' | 'process' = 'here'): Promise<Job> {
    const { words, env: given } = splitLine(await this.local(line));
    const seed = words.includes('--edge') ? undefined : this.env['SCALEBUS_NODE'];
    const listen = words.includes('--listen')
      ? (words[words.indexOf('--listen') + 1] ?? '')
      : await this.local(`127.0.0.1:${seed === undefined ? 7700 : 0}`);
    writeFileSync('joining.yaml', seed === undefined ? 'seeds: []' : `joinTimeoutMs: ${joinTimeoutMs}`);
    const own = { SCALEBUS_CONFIG: 'joining.yaml', SCALEBUS_LISTEN: listen, SCALEBUS_SEEDS: seed ?? listen };
    const env = { ...this.env, ...own, ...given };
    const args = words.slice(1);
    const job =
      where === 'here'
        ? runHere(args, env, [])
        : toJob(new Program(line, [builtCommand(), ...args], { env, cwd: process.cwd() }));
    this.#jobs.push(job);
    const last = ['mqtt', 'rule', 'http'].find((part) => words.includes(`--${part}`)) ?? 'members';
    await untilPrinted(job, new RegExp(`^${last}s? `, 'm'));
    this.env['SCALEBUS_NODE'] ??= listen;
    return job;
  }

  /** Starts a node whose console has no accounts, and sets `TOKEN` to the token in the link that it prints. */
  async nodeWithToken(line: string): Promise<string> {
    const job = await this.node(line);
    await untilPrinted(job, /#token=/);
    this.env['TOKEN'] = /#token=(\w+)/.exec(job.text())?.[1] ?? '';
    return this.env['TOKEN'];
  }

  /** Lets later commands use this node. */
  use(node: Job): void {
    this.env['SCALEBUS_NODE'] = /^node \S+ (\S+)$/m.exec(node.text())?.[1] ?? assert.fail(node.text());
  }
}

/** Waits until a job has printed the pattern. */
export function untilPrinted(job: Job, pattern: RegExp): Promise<void> {
  return untilText(pattern, () => job.text());
}

async function untilText(pattern: RegExp, read: () => Promise<string> | string): Promise<void> {
  const endAt = Date.now() + waitMs;
  for (let text = await read(); !pattern.test(text); text = await read()) {
    if (Date.now() > endAt) assert.match(text, pattern);
    await setTimeout(pauseMs);
  }
}

/** The words of a line without `npx`, quotes and comment, and the variables before them. */
function splitLine(line: string): { words: string[]; env: Record<string, string> } {
  const all = line.replace(/ +# .*/, '').match(/(?:'[^']*'|[^\s'])+/g) ?? [];
  const words = all.map((word) => word.replaceAll("'", '')).filter((word) => word !== 'npx');
  const variables = words.splice(
    0,
    words.findIndex((word) => !/^[A-Z_]+=/.test(word)),
  );
  return { words, env: Object.fromEntries(variables.map((word) => word.split(/=(.*)/, 2))) };
}

function runHere(args: readonly string[], env: Record<string, string>, secrets: readonly string[]): Job {
  const kept = new KeptTerminal();
  kept.secrets.push(...secrets);
  const exit = createProgram({
    line: (text) => kept.line(text),
    note: (text) => kept.note(text),
    show: (lines) => kept.line(lines.join('\n')),
    readSecret: () => kept.readSecret(),
    signal: kept.signal,
    env,
    clock: new NodeClock(),
  }).run(args);
  return {
    text: () => [...kept.lines, ...kept.notes].join('\n'),
    exit: () => exit,
    end: () => {
      kept.abort.abort();
      return exit;
    },
  };
}

function toJob(program: Program): Job {
  return {
    text: () => program.out + program.errors,
    exit: () => program.exit(waitMs),
    end: () => {
      if (program.isRunning) program.kill('SIGKILL');
      return program.exit();
    },
  };
}
