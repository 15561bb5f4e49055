import { defaultPort } from '../cluster/membership/node-profiles.ts';
import { readVariable } from '../config/settings.ts';
import { addressToText, findAddress } from '../base/address.ts';
import { ClusterError } from '../base/errors.ts';
import { waitMaxMs } from '../base/limits.ts';
import { toJson } from '../base/plain-json.ts';
import { every } from '../base/time/every.ts';
import { sleep } from '../base/time/waiting.ts';
import type {
  CommandCallOptions,
  GuestCommandRuntime,
  NodeCommandRuntime,
  CommandRuntime,
} from '../host/commands/command.ts';
import type { GuestNode } from '../host/commands/guest-node.ts';
import type { Terminal } from '../host/commands/terminal.ts';
import { textToValue } from '../host/commands/text-to-value.ts';
import type { BuiltInService, Wire } from '../host/operations/wire.ts';
import { withProcessKeptAlive, NodeClock } from '../io/nodejs/node-clock.ts';
import { readProcessUser } from '../io/nodejs/process-info.ts';
import type { GuestOptions } from '../node/guests/connect-guest.ts';
import { openClient } from './login/console-client.ts';
import { findLogin } from './login/saved-login.ts';
import { findGuestSecurity } from './node-config.ts';

/** The dependencies of the command line, which tests replace. */
export interface CommandContext {
  readonly terminal: Terminal;
  readonly connect: (options: GuestOptions) => Promise<GuestNode>;
}

/** The flags that say how a command connects and prints. */
export interface CommonFlags {
  readonly node?: string;
  readonly key?: string;
  readonly timeoutMs: number;
  readonly json: boolean;
}

/**
 * Creates the runtime object that a command receives: its output, and its access to the cluster.
 *
 * A command reaches the cluster in one of two ways. It connects directly to a node as a *guest*, a program that has a
 * link but is not a member. Or, with a *login* from `scalebus login` or a token, it sends HTTP requests to the
 * *console*, the node's web server.
 */
export function createCommandRuntime(
  { terminal, connect }: CommandContext,
  commonFlags: CommonFlags,
  flagsInOrder: CommandRuntime['typed'],
): NodeCommandRuntime {
  const { json, timeoutMs } = commonFlags;
  const key = commonFlags.key ?? readVariable(terminal.env, 'SCALEBUS_KEY');
  const openConsole = (signal = terminal.signal): ReturnType<typeof openClient> => {
    const login = findLogin(terminal.env, commonFlags.node, undefined);
    if (login !== undefined) return openClient(login, { env: terminal.env, signal });
    throw new ClusterError(
      'invalid-options',
      'this command needs a login, not the cluster key: use scalebus login, and leave --node and SCALEBUS_NODE unset or set them to the URL of the console',
    );
  };
  const runtime: NodeCommandRuntime = {
    terminal,
    json,
    typed: flagsInOrder,
    timeoutMs,
    key,
    requestConsole: (path, body, options) =>
      openConsole(options?.outlastsInterrupt === true ? new AbortController().signal : undefined).request(
        path,
        body,
        timeoutMs,
      ),
    followConsole: (path) => openConsole().items(path, undefined, terminal.signal),
    usesLogin: () => findLogin(terminal.env, commonFlags.node, key) !== undefined,
    print: (value, lines) => {
      for (const line of json ? [toJson(value)] : [lines].flat()) terminal.line(line);
    },
    hint: (text) => (json ? undefined : terminal.note(text)),
    toValue: (text) => textToValue(text, (warning) => terminal.note(warning)),
    readEnv: (name) => readVariable(terminal.env, name),
    findUser: () => runtime.readEnv('USER') ?? runtime.readEnv('USERNAME') ?? readProcessUser(),
    connect: async (run, options) => {
      // Work that must continue after Ctrl-C gets a signal that never aborts.
      const signal = options?.outlastsInterrupt === true ? new AbortController().signal : terminal.signal;
      const login = findLogin(terminal.env, commonFlags.node, key);
      const keyName = commonFlags.key === undefined ? 'SCALEBUS_KEY' : '--key';
      const guest = await (login === undefined
        ? connect({
            ...targetOf(commonFlags, runtime.readEnv('SCALEBUS_LABEL')),
            ...findGuestSecurity(terminal.env),
            ...keyOf(key, keyName),
          })
        : (await import('./login/console-guest.ts')).connectConsole(login, { env: terminal.env, signal }, timeoutMs));
      // An interrupt closes the link, which ends a call that still waits.
      const disconnect = (): void => void guest.stop();
      signal.addEventListener('abort', disconnect, { once: true });
      // With a login there is no open socket between two HTTP requests, so Node.js could exit in the middle of the
      // command. This timer does nothing but keep the process alive.
      const stopKeepAlive = every(withProcessKeptAlive(new NodeClock()), 60_000, () => undefined);
      try {
        if (signal.aborted) disconnect();
        await run(withGuest(runtime, guest));
      } finally {
        stopKeepAlive();
        signal.removeEventListener('abort', disconnect);
        await guest.stop();
      }
    },
  };
  return runtime;
}

/**
 * Adds the methods that call a node. `call` and `follow` take a `Wire`, the typed description of a method of a built-in
 * service, and find a node that provides it. `follow` is for streaming methods.
 *
 * A guest calls methods by name, and gets untyped results. The overload signature casts them to the types that the
 * `Wire` declares, without checking the node's response.
 */
function withGuest(runtime: NodeCommandRuntime, guest: GuestNode): GuestCommandRuntime;
function withGuest(runtime: NodeCommandRuntime, guest: GuestNode): object {
  const nodesOf = async ({ name }: BuiltInService): Promise<readonly string[]> =>
    (await guest.instances(name)).map(({ node }) => node).toSorted();
  const findService = async (service: BuiltInService): Promise<CommandCallOptions> => {
    // Only an optional service declares `absent`, the time to wait for it and the error to throw then. Any other
    // service runs on every node, so the connected node (`guest.host`) can take the call.
    const [{ absent }, node] = [service, guest.host.name];
    if (absent === undefined) return { node };
    for (let waitedMs = 0; ; waitedMs += 100) {
      const nodes = await nodesOf(service);
      // Prefer the connected node. Empty options let any node with the service take the call.
      if (nodes.length > 0) return nodes.includes(node) ? { node } : {};
      if (waitedMs >= (absent.waitMs ?? 0)) throw new ClusterError(absent.code, absent.text);
      await pause(100);
    }
  };
  // Cache the node of each service, because an import makes a call for each row.
  const targetByService = new Map<BuiltInService, Promise<CommandCallOptions>>();
  const locate = (service: BuiltInService): Promise<CommandCallOptions> => {
    const target = targetByService.get(service) ?? findService(service);
    targetByService.set(service, target);
    return target;
  };
  return {
    ...runtime,
    guest,
    pause,
    nodesOf,
    require: locate,
    call: async ({ service, name }: Wire, input: unknown, options?: CommandCallOptions) => {
      const target = await locate(service);
      return guest.invoke(service.name, name, input, { timeoutMs: runtime.timeoutMs, ...target, ...options });
    },
    async *follow({ service, name }: Wire, input: unknown) {
      yield* guest.invokeStream(service.name, name, input, await locate(service));
    },
  };
}

function pause(durationMs: number): Promise<void> {
  return sleep(withProcessKeptAlive(new NodeClock()), durationMs);
}

/** Validates the cluster key here, so that the error can name the flag or variable. The error never shows the key. */
function keyOf(key: string | undefined, sourceName: string): Pick<GuestOptions, 'key'> {
  if (key === undefined) return {};
  if (key.length >= 16) return { key };
  throw new ClusterError('invalid-options', `${sourceName} has ${key.length} characters; expected at least 16`);
}

/** Minimum timeout for connecting. A short `--timeout` is meant for the response, and must not fail the handshake. */
const connectMinMs = 2000;

/**
 * Returns where to connect. Without `--node`, the guest searches the local ports for a node, and its default timeout
 * lets it skip a silent port quickly. A node named by `--node` may just be busy, so it gets the full `--timeout`.
 */
function targetOf(
  { node, timeoutMs }: CommonFlags,
  label: string | undefined,
): Pick<GuestOptions, 'addresses' | 'label' | 'timeoutMs'> {
  if (node === undefined) return label === undefined ? {} : { label };
  const address = findAddress(node, defaultPort);
  if (address === undefined) {
    throw new ClusterError('invalid-options', `--node is ${JSON.stringify(node)}; expected HOST:PORT`);
  }
  return { addresses: [addressToText(address)], timeoutMs: Math.min(Math.max(timeoutMs, connectMinMs), waitMaxMs) };
}
