import type { Group, ResolvedShape, Shape } from '../../config/field.js';
import type { BuiltInService, Wire, WireInput, WireOutput } from '../operations/wire.js';
import type { GuestNode } from './guest-node.js';
import type { Terminal } from './terminal.js';

/** One line or several. */
export type Lines = string | readonly string[];

/** What every command works with. */
export interface Work {
  readonly terminal: Terminal;
  readonly json: boolean;
  /** Prints lines for a person, or with `--json` the value. */
  readonly print: (value: unknown, lines: Lines) => void;
  /** Tells a person what the output does not show, such as that a list is empty. */
  readonly hint: (text: string) => void;
  /** Reads a word as JSON, or else as the text itself. It warns of a text that looks like JSON. */
  readonly toValue: (text: string | undefined) => unknown;
  /** An environment variable. An empty one counts as not set. */
  readonly variable: (name: string) => string | undefined;
  /** The user of the shell, or else of the process. */
  readonly findUser: () => string | undefined;
  /** The flags with a value, in the order in which they were typed. */
  readonly typed: readonly { readonly flag: string; readonly text: string }[];
}

/** What a command works with before it connects. */
export interface NodeWork extends Work {
  readonly timeoutMs: number;
  /** The key of the cluster. */
  readonly key: string | undefined;
  /** GET, or POST with a body, to an address below `api/` of the console of the login. Throws `invalid-options` without a login. Ctrl-C ends it, unless it `outlastsInterrupt`. */
  readonly askConsole: <Answer>(
    path: string,
    body?: object,
    options?: { readonly outlastsInterrupt: boolean },
  ) => Promise<Answer>;
  /** The items of such an address with server-sent events, until the command is interrupted. */
  readonly followConsole: <Item>(path: string) => AsyncIterable<Item>;
  /** Says whether the command goes to a console with a token, and not to the cluster port. */
  readonly usesLogin: () => boolean;
  /** Connects to the node while `run` runs. Ctrl-C ends the connection, unless it `outlastsInterrupt`; then `run` MUST end by itself. */
  readonly connect: (
    run: (work: GuestWork) => Promise<void>,
    options?: { readonly outlastsInterrupt: boolean },
  ) => Promise<void>;
}

/** Where a command sends a call, and how long it waits. */
export interface AskOptions {
  readonly node?: string;
  readonly timeoutMs?: number;
}

/** What a command works with while it is connected to a node. */
export interface GuestWork extends NodeWork {
  readonly guest: GuestNode;
  /** Calls a method. It fails as the service says if no node has it. */
  readonly ask: <W extends Wire>(wire: W, input: WireInput<W>, options?: AskOptions) => Promise<WireOutput<W>>;
  /** Reads a method with many items. It has no deadline. */
  readonly follow: <W extends Wire>(wire: W, input: WireInput<W>) => AsyncIterable<WireOutput<W>>;
  /** Fails as the service says if no node has it. */
  readonly require: (service: BuiltInService) => Promise<unknown>;
  /** The nodes that have a service, sorted. */
  readonly nodesOf: (service: BuiltInService) => Promise<readonly string[]>;
  /** Waits in real time. */
  readonly pause: (durationMs: number) => Promise<void>;
}

/** A command with logic of its own. */
export interface Command {
  readonly kind: 'command';
  /** The words of the command and its arguments, such as `device command <device> <name> [input]`. */
  readonly usage: string;
  readonly summary: string;
  /** Those without a flag are arguments. */
  readonly inputs: Shape;
  /** It takes `--node`, `--key`, `--timeout` and `--json`. */
  readonly usesNode: boolean;
  /** Why it has no HTTP address, for the reference. */
  readonly noAddress: string | undefined;
  run(work: NodeWork, input: object): void | Promise<void>;
}

/** A word that stands before commands, such as `device`. */
export interface CommandGroup {
  readonly kind: 'group';
  readonly usage: string;
  readonly summary: string;
}

type ArgumentOf<Word> = Word extends `${'<' | '['}${infer Name}...${'>' | ']'}`
  ? Readonly<Record<Name, readonly string[]>>
  : Word extends `<${infer Name}>`
    ? Readonly<Record<Name, string>>
    : Word extends `[${infer Name}]`
      ? Readonly<Partial<Record<Name, string>>>
      : unknown;

/** The arguments that a usage names. */
export type ArgumentsOf<Usage> = Usage extends `${infer Word} ${infer Rest}`
  ? ArgumentOf<Word> & ArgumentsOf<Rest>
  : ArgumentOf<Usage>;

/** A command as it is declared. `run` gets the arguments by their names in `usage`, and the flags. */
export interface CommandDeclaration<Usage extends string, S extends Shape, With> {
  readonly usage: Usage;
  readonly summary: string;
  readonly flags?: Group<S>;
  readonly noAddress?: string;
  run(work: With, input: ArgumentsOf<Usage> & ResolvedShape<S>): void | Promise<void>;
}

/** The fields of something that takes no input. */
export type NoFields = Record<symbol, never>;

/** Declares a command that runs while it is connected to a node. */
export function defineCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, GuestWork>,
): Command;
export function defineCommand(declaration: CommandDeclaration<string, NoFields, GuestWork>): Command {
  return defineNodeCommand({
    ...declaration,
    run: (work, input) => work.connect(async (connected) => declaration.run(connected, input)),
  });
}

/** Declares a command that decides by itself whether it connects to a node. */
export function defineNodeCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, NodeWork>,
): Command;
export function defineNodeCommand(declaration: CommandDeclaration<string, NoFields, NodeWork>): Command {
  const { flags, noAddress } = declaration;
  return { ...declaration, kind: 'command', inputs: flags?.shape ?? {}, usesNode: true, noAddress };
}

/** Declares a command that needs no node. */
export function defineLocalCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, Work>,
): Command {
  return { ...defineNodeCommand(declaration), usesNode: false };
}

/** Declares the word before some commands. */
export function defineGroup(usage: string, summary: string): CommandGroup {
  return { kind: 'group', usage, summary };
}
