/**
 * The main file of every process that a bench starts. It makes one actor from a module that the parent names, and runs
 * the actor's verbs when asked. It ends when the parent goes away, whatever the actor does.
 */
import { pathToFileURL } from 'node:url';
import { Meter, type Usage } from './meter.ts';
import { Profiler } from './profile.ts';

/** What a work module makes in a process of its own. */
export interface Actor {
  /** Sent to the parent after the start: ports, addresses. */
  readonly info?: unknown;
  /** What the parent may ask for, by name. Arguments and answers cross as JSON. */
  readonly verbs?: Readonly<Record<string, (args: never) => unknown>>;
  /** The count of bytes keeps each closed socket, so a process whose memory is watched must do without it. */
  readonly countsNoBytes?: boolean;
  stop(): Promise<void> | void;
}

/** A work module exports `roles`: what each role makes from its options. */
export type Roles = Readonly<Record<string, (options: never) => Promise<Actor>>>;

/** A question of the parent. */
export interface Question {
  readonly id: number;
  readonly verb: string;
  readonly args?: unknown;
}

/** The answer to one question. */
export interface Answer {
  readonly id: number;
  readonly value?: unknown;
  /** Message and stack of what went wrong. */
  readonly error?: string;
}

/** Arguments of the built-in verb `create`. */
export interface CreateArgs {
  /** File of the compiled work module. */
  readonly module: string;
  readonly role: string;
  readonly options: unknown;
}

const meter = new Meter();
meter.start();
const profiler = Profiler.fromEnvironment();
let actor: Actor | undefined;

process.on('message', (message) => {
  const { id, verb, args } = message as Question;
  void run(verb, args).then(
    (value) => reply({ id, value }),
    (cause: unknown) => {
      reply({ id, error: cause instanceof Error ? (cause.stack ?? cause.message) : String(cause) });
    },
  );
});
// The process ends with its parent, even if the actor has open sockets.
process.on('disconnect', () => {
  const given = setTimeout(() => process.exit(0), 500);
  void Promise.resolve(actor?.stop()).finally(() => {
    clearTimeout(given);
    process.exit(0);
  });
});
reply({ id: 0 });

async function run(verb: string, args: unknown): Promise<unknown> {
  if (verb === 'create') return create(args as CreateArgs);
  if (verb === 'begin') return begin();
  if (verb === 'end') return end();
  if (verb === 'stop') return actor?.stop();
  const known = actor?.verbs?.[verb];
  if (known === undefined) throw new Error(`no verb ${verb} in this process`);
  return await known(args as never);
}

async function begin(): Promise<void> {
  await profiler?.begin();
  meter.begin();
}

async function end(): Promise<Usage> {
  const usage = meter.end();
  await profiler?.end();
  return usage;
}

async function create({ module, role, options }: CreateArgs): Promise<unknown> {
  const { roles } = (await import(pathToFileURL(module).href)) as { readonly roles: Roles };
  const make = roles[role];
  if (make === undefined) throw new Error(`${module} has no role ${role}`);
  actor = await make(options as never);
  if (actor.countsNoBytes === true) meter.stopCounting();
  return actor.info;
}

function reply(answer: Answer): void {
  if (process.connected) process.send?.(answer);
}
