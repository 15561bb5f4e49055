/**
 * The types and functions with which features declare the commands of the `scalebus` program. A command reaches a
 * cluster either through a console with a login token, or as a guest: a client of one node that does not join the
 * cluster. A `Wire` is the typed descriptor of one method of a node's built-in services.
 */
import type { Group, ResolvedShape, Shape } from '../../config/field.ts';
import type { BuiltInService, Wire, WireInput, WireOutput } from '../operations/wire.ts';
import type { GuestNode } from './guest-node.ts';
import type { Terminal } from './terminal.ts';

/** One line or several. */
export type Lines = string | readonly string[];

/** The output and environment facilities that every CLI command gets. */
export interface CommandRuntime {
  readonly terminal: Terminal;
  readonly json: boolean;
  /** Prints human-readable lines or, with `--json`, the value. */
  readonly print: (value: unknown, lines: Lines) => void;
  /** Prints a hint about something that the output does not show, such as that a list is empty. */
  readonly hint: (text: string) => void;
  /** Parses an argument as JSON, falling back to the plain string. Warns if that string looks like JSON. */
  readonly toValue: (text: string | undefined) => unknown;
  /** Reads an environment variable. An empty one counts as not set. */
  readonly readEnv: (name: string) => string | undefined;
  /** The user of the shell, or else of the process. */
  readonly findUser: () => string | undefined;
  /** The flags that have a value, in the order in which the user typed them. */
  readonly typed: readonly { readonly flag: string; readonly text: string }[];
}

/** The facilities of a command that can connect to a node, but has not connected yet. */
export interface NodeCommandRuntime extends CommandRuntime {
  readonly timeoutMs: number;
  /** The key of the cluster. */
  readonly key: string | undefined;
  /**
   * Sends a GET, or a POST if there is a body, to a path below `api/` of the console that the user is logged in to.
   * Throws `invalid-options` without a login. Ctrl-C aborts the request, unless `outlastsInterrupt` is set.
   */
  readonly requestConsole: <Result>(
    path: string,
    body?: object,
    options?: { readonly outlastsInterrupt: boolean },
  ) => Promise<Result>;
  /** Yields the server-sent events of a console path below `api/`, until the command is interrupted. */
  readonly followConsole: <Item>(path: string) => AsyncIterable<Item>;
  /** Says whether the command goes to a console with a token, and not to the cluster port. */
  readonly usesLogin: () => boolean;
  /**
   * Connects to the node for the duration of `run`. Ctrl-C closes the connection, unless `outlastsInterrupt` is set;
   * then `run` MUST end by itself.
   */
  readonly connect: (
    run: (runtime: GuestCommandRuntime) => Promise<void>,
    options?: { readonly outlastsInterrupt: boolean },
  ) => Promise<void>;
}

/** The target node and the timeout of a command's call. */
export interface CommandCallOptions {
  readonly node?: string;
  readonly timeoutMs?: number;
}

/** The facilities of a command while it is connected to a node. */
export interface GuestCommandRuntime extends NodeCommandRuntime {
  readonly guest: GuestNode;
  /** Calls a method. If no node has the service, fails with the error that the service declares for this case. */
  readonly call: <W extends Wire>(wire: W, input: WireInput<W>, options?: CommandCallOptions) => Promise<WireOutput<W>>;
  /** Calls a stream method, without a deadline. */
  readonly follow: <W extends Wire>(wire: W, input: WireInput<W>) => AsyncIterable<WireOutput<W>>;
  /** Checks that some node has the service, and otherwise fails like `call`. */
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
  /** The inputs of the command. Inputs without a flag are positional arguments. */
  readonly inputs: Shape;
  /** True if the command accepts `--node`, `--key`, `--timeout` and `--json`. */
  readonly usesNode: boolean;
  /** Why the command has no HTTP endpoint, for the reference manual. */
  readonly whyNoEndpoint: string | undefined;
  run(runtime: NodeCommandRuntime, input: object): void | Promise<void>;
}

/** A command prefix that groups subcommands, such as `device`. */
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

/** The positional arguments of a usage string, as an object type. */
export type ArgumentsOf<Usage> = Usage extends `${infer Word} ${infer Rest}`
  ? ArgumentOf<Word> & ArgumentsOf<Rest>
  : ArgumentOf<Usage>;

/** A command as it is declared. `run` gets the arguments by their names in `usage`, and the flags. */
export interface CommandDeclaration<Usage extends string, S extends Shape, Runtime> {
  readonly usage: Usage;
  readonly summary: string;
  readonly flags?: Group<S>;
  readonly whyNoEndpoint?: string;
  run(runtime: Runtime, input: ArgumentsOf<Usage> & ResolvedShape<S>): void | Promise<void>;
}

/** The fields of something that takes no input. */
export type NoFields = Record<symbol, never>;

/** Declares a command that runs while it is connected to a node. */
export function defineCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, GuestCommandRuntime>,
): Command;
export function defineCommand(declaration: CommandDeclaration<string, NoFields, GuestCommandRuntime>): Command {
  return defineNodeCommand({
    ...declaration,
    run: (runtime, input) => runtime.connect(async (connected) => declaration.run(connected, input)),
  });
}

/** Declares a command that decides by itself whether it connects to a node. */
export function defineNodeCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, NodeCommandRuntime>,
): Command;
export function defineNodeCommand(declaration: CommandDeclaration<string, NoFields, NodeCommandRuntime>): Command {
  const { flags, whyNoEndpoint: noAddress } = declaration;
  return { ...declaration, kind: 'command', inputs: flags?.shape ?? {}, usesNode: true, whyNoEndpoint: noAddress };
}

/** Declares a command that needs no node. */
export function defineLocalCommand<Usage extends string, S extends Shape = NoFields>(
  declaration: CommandDeclaration<Usage, S, CommandRuntime>,
): Command {
  return { ...defineNodeCommand(declaration), usesNode: false };
}

/** Declares a group of subcommands. */
export function defineGroup(usage: string, summary: string): CommandGroup {
  return { kind: 'group', usage, summary };
}
