import { duration, fields, having } from '../../../config/kinds.ts';
import { onAbort } from '../../../base/abort-listener.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import {
  defineGroup,
  defineNodeCommand,
  type GuestCommandRuntime,
  type NodeCommandRuntime,
  type CommandRuntime,
} from '../../../host/commands/command.ts';
import { anyText, flag, toggle, nonNegativeInteger } from '../../../host/operations/inputs.ts';
import { type FeatureEntry } from '../../../host/operations/operation.ts';
import { NodeClock } from '../../../io/nodejs/node-clock.ts';
import type { Registry, RegistryEvent } from '../api.ts';
import type { RegistryEntry } from '../api/registry-backend.ts';
import { copyRegistry, type CopySource } from '../client/copy-registry.ts';
import type { Voters } from '../node-registry.ts';
import { changeVoters, showVoters } from './change-voters.ts';
import { lockAtConsole } from './lock-at-console.ts';
import { exportAtConsole, openAtConsole, type RegistryBasics, watchAtConsole } from './open-at-console.ts';
import { runLocked } from './run-locked.ts';
import { escapeControls } from '../../../base/log-text.ts';

/** Where to find a registry: the address of a node that knows its voters, or a config file for an external store. */
export type RegistryLocation = { readonly address: string } | { readonly file: string };

/** A connection to a registry. */
export interface RegistryConnection extends Voters {
  readonly registry: Registry;
}

/** Connects to a registry, runs `use`, and disconnects. */
export type WithRegistry = (
  runtime: CommandRuntime,
  target: RegistryLocation & {
    readonly key?: string | undefined;
    readonly timeoutMs?: number;
    readonly sessionMs?: number;
  },
  use: (open: RegistryConnection) => Promise<unknown>,
) => Promise<void>;

type Flags = { readonly file?: string; readonly sessionMs?: number };
/** An operation as it is recorded in the audit log. */
type AuditedChange = readonly [action: string, subject: string];

const configFileFlag = flag('--registry-config <FILE>', 'use the ZooKeeper, etcd or database of this YAML file');
const stale = flag('--stale', 'accept a stale response, which needs no majority', toggle);
const ifRevisionHelp = 'only if the key has this revision';
const valueCharactersMax = 100;

/**
 * Creates the `scalebus registry` commands. They reach the registry in one of three ways: an external store that a
 * config file names, the console's HTTP API if the user has a login, or else directly at the voters (the nodes that
 * keep the embedded registry).
 *
 * The CLI injects `withRegistry`, because a direct connection to the voters is constructed like a node.
 */
export function createRegistryCommands(withRegistry: WithRegistry): readonly FeatureEntry[] {
  /**
   * Connects to the external store that a config file names, or else to the voters. A change made at the voters is
   * reported to a node's audit log. With an external store no node is involved, so there is no audit record.
   */
  const useDirectly: UseRegistry = (runtime, flags, run, change) => {
    const { file: path = runtime.readEnv('SCALEBUS_REGISTRY_CONFIG'), sessionMs = 10_000 } = flags;
    const runAt = (location: RegistryLocation): Promise<void> =>
      withRegistry(runtime, { ...location, key: runtime.key, timeoutMs: runtime.timeoutMs, sessionMs }, run);
    if (path !== undefined) return runAt({ file: path });
    return runtime.connect((connected) => {
      // The command joins the cluster as a *guest*, a client that is not a member. `host` is the node to which it is
      // connected, and that node knows the voters.
      const location = { address: connected.guest.host.address };
      return change === undefined ? runAt(location) : reportChange(connected, change, () => runAt(location));
    });
  };
  // For the operations that the console also offers: goes through the console if the user has a login, and otherwise
  // connects directly.
  const useConsoleOrDirectly: UseRegistry<RegistryBasics> = async (runtime, flags, run, change) => {
    await (usesConsole(runtime, flags) ? run(openAtConsole(runtime)) : useDirectly(runtime, flags, run, change));
  };
  return [
    defineGroup('registry', 'use the registry: keys that all nodes agree on, and locks'),
    ...keyCommands(useConsoleOrDirectly, useDirectly),
    ...lockAndCopyCommands(useDirectly, withRegistry),
    ...voterCommands(useConsoleOrDirectly),
  ];
}

function usesConsole(runtime: NodeCommandRuntime, flags: Flags): boolean {
  return (flags.file ?? runtime.readEnv('SCALEBUS_REGISTRY_CONFIG')) === undefined && runtime.usesLogin();
}

/**
 * Connects to the registry that the flags select, and calls `run` with it. `change` is given for a write, to be
 * audited.
 */
type UseRegistry<Open = RegistryConnection> = (
  runtime: NodeCommandRuntime,
  flags: Flags,
  run: (open: Open) => Promise<unknown>,
  change?: AuditedChange,
) => Promise<void>;

function keyCommands(
  useConsoleOrDirectly: UseRegistry<RegistryBasics>,
  useDirectly: UseRegistry,
): readonly FeatureEntry[] {
  return [
    defineNodeCommand({
      usage: 'registry ls [path]',
      summary: 'list a path and all keys below it',
      flags: fields({ file: configFileFlag, stale }),
      run: (runtime, { path = '/', ...flags }) =>
        useConsoleOrDirectly(runtime, flags, async ({ registry }) => {
          const { entries } = await registry.list(withoutLastSlash(path), flags);
          for (const entry of entries) runtime.print(entry, entryToLine(entry));
          if (entries.length === 0) runtime.terminal.note(`no keys at ${path}`);
        }),
    }),
    defineNodeCommand({
      usage: 'registry get <path>',
      summary: 'print the value of a key',
      flags: fields({ file: configFileFlag, stale }),
      run: (runtime, { path, ...flags }) =>
        useConsoleOrDirectly(runtime, flags, async ({ registry }) => {
          const entry = await registry.get(path, flags);
          if (entry === undefined) throw new ClusterError('not-found', `there is no key ${path}`);
          runtime.print(entry, entry.value);
        }),
    }),
    defineNodeCommand({
      usage: 'registry put <path> <value>',
      summary: 'write a key',
      flags: fields({
        file: configFileFlag,
        ifRevision: flag('--if-revision <N>', `${ifRevisionHelp}; 0: only if it does not exist`, nonNegativeInteger),
      }),
      run: (runtime, { path, value, ...flags }) => {
        const put = async ({ registry }: RegistryBasics): Promise<void> => {
          const revision = await registry.put(path, value, omitFileFlag(flags));
          runtime.print({ path, revision }, `revision ${revision}`);
        };
        return useConsoleOrDirectly(runtime, flags, put, ['registry/put', path]);
      },
    }),
    defineNodeCommand({
      usage: 'registry delete <path>',
      summary: 'delete one key',
      flags: fields({
        file: configFileFlag,
        ifRevision: flag('--if-revision <N>', ifRevisionHelp, nonNegativeInteger),
      }),
      run: (work, { path, ...flags }) =>
        useConsoleOrDirectly(work, flags, ({ registry }) => registry.delete(path, omitFileFlag(flags)), [
          'registry/delete',
          path,
        ]),
    }),
    watchCommand(useDirectly),
  ];
}

function watchCommand(useDirectly: UseRegistry): FeatureEntry {
  return defineNodeCommand({
    usage: 'registry watch [path]',
    summary: 'print a path and all keys below it, and then each change',
    flags: fields({
      file: configFileFlag,
      afterRevision: flag('--after <REVISION>', 'print only the changes after this revision', nonNegativeInteger),
    }),
    run: async (runtime, { path = '/', ...flags }) => {
      if (usesConsole(runtime, flags)) {
        const events = watchAtConsole(runtime, withoutLastSlash(path), flags.afterRevision);
        for await (const event of events) runtime.print(event, eventToLines(event));
      } else {
        await useDirectly(runtime, flags, ({ registry }) => watchKeys(runtime, registry, path, omitFileFlag(flags)));
      }
    },
  });
}

function lockAndCopyCommands(useDirectly: UseRegistry, withRegistry: WithRegistry): readonly FeatureEntry[] {
  const requiredText = having(anyText, { required: true });
  return [
    defineNodeCommand({
      usage: 'registry lock <name> <command...>',
      summary: 'run a command while a lock is held: lock NAME -- COMMAND',
      flags: fields({
        file: configFileFlag,
        waitMs: flag('--wait <TIME>', 'give up after this time, such as 30s; 0 tries once', duration({ min: 0 })),
        sessionMs: flag(
          '--session <TIME>',
          'time after which the lock of a killed holder is free',
          duration({ defaultValue: '5s' }),
        ),
      }),
      run: (runtime, input) =>
        usesConsole(runtime, input)
          ? runLocked(runtime.terminal, lockAtConsole(runtime, input.sessionMs), input)
          : useDirectly(runtime, input, ({ registry }) => runLocked(runtime.terminal, registry, input)),
    }),
    defineNodeCommand({
      usage: 'registry copy',
      summary: 'copy all persistent keys to another registry',
      flags: fields({
        from: flag(
          '--from <PLACE>',
          'a YAML file with a registry block, or HOST:PORT of a voter; the registry of the cluster by default',
        ),
        to: flag('--to <PLACE>', 'a YAML file with a registry block, or HOST:PORT of a voter', requiredText),
        follow: flag('--follow', 'copy later changes too, until Ctrl-C', toggle),
        overwrite: flag('--overwrite', 'replace all keys of a target that is not empty', toggle),
        resetTokens: flag('--reset-tokens', 'do not keep fencing tokens growing', toggle),
      }),
      run: (runtime, { from, to, follow, ...copyFlags }) => {
        if (from === to) throw new ClusterError('invalid-options', '--from and --to must be different registries');
        const { terminal } = runtime;
        const until = follow ? { until: terminal.signal } : {};
        const options = {
          ...copyFlags,
          ...until,
          clock: new NodeClock(),
          report: (line: string) => terminal.line(line),
        };
        const { key } = runtime;
        const copy = (source: CopySource): Promise<void> =>
          withRegistry(runtime, { ...toLocation(to), key }, (target) => copyRegistry(source, target.registry, options));
        if (from !== undefined) {
          return withRegistry(runtime, { ...toLocation(from), key }, ({ registry }) => copy(registry));
        }
        return usesConsole(runtime, {})
          ? copy(exportAtConsole(runtime))
          : useDirectly(runtime, {}, ({ registry }) => copy(registry));
      },
    }),
  ];
}

function voterCommands(useConsoleOrDirectly: UseRegistry<RegistryBasics>): readonly FeatureEntry[] {
  const defineChangeCommand = (action: 'add' | 'remove', summary: string): FeatureEntry =>
    defineNodeCommand({
      usage: `registry voters ${action} <address>`,
      summary,
      flags: fields({ file: configFileFlag }),
      run: (runtime, { address, ...flags }) =>
        useConsoleOrDirectly(runtime, flags, (open) => changeVoters(runtime, open, action, address), [
          `registry/voters/${action}`,
          address,
        ]),
    });
  return [
    defineGroup('registry voters', 'show and change the voters'),
    defineNodeCommand({
      usage: 'registry voters status',
      summary: 'show the state of each voter',
      flags: fields({ file: configFileFlag }),
      run: (runtime, flags) => useConsoleOrDirectly(runtime, flags, (open) => showVoters(runtime, open)),
    }),
    defineChangeCommand('add', 'make a running node with --data a voter'),
    defineChangeCommand('remove', 'remove a voter; its node keeps running'),
  ];
}

/**
 * Runs a change that goes directly to the voters, and then reports it to the audit log of the node to which the command
 * is connected.
 */
async function reportChange(
  { guest, terminal, timeoutMs }: GuestCommandRuntime,
  [action, subject]: AuditedChange,
  run: () => Promise<void>,
): Promise<void> {
  const options = { node: guest.host.name, timeoutMs: Math.max(timeoutMs, 3000) };
  let result = 'done';
  try {
    await run();
  } catch (error) {
    result = ClusterError.from(error, 'internal').code;
    throw error;
  } finally {
    await guest
      .invoke('scalebus.node', 'reportChange', { action, subject, result }, options)
      .catch((error: unknown) => terminal.note(`this change is not in the audit log: ${errorText(error)}`));
  }
}

/** Prints the keys below `path` and their changes, until the command is interrupted. */
function watchKeys(
  { terminal, print }: CommandRuntime,
  registry: Registry,
  path: string,
  options: { readonly afterRevision?: number },
): Promise<void> {
  registry.state$.subscribe((state) => {
    if (state !== 'connecting' && state !== 'connected') terminal.note(`the connection to the registry is ${state}`);
  });
  return new Promise((resolve, reject) => {
    onAbort(terminal.signal, () => resolve());
    registry
      .watch(withoutLastSlash(path), options)
      .subscribe({ next: (event) => print(event, eventToLines(event)), error: reject });
  });
}

function omitFileFlag<AllFlags extends Flags>({ file: _file, ...options }: AllFlags): Omit<AllFlags, 'file'> {
  return options;
}

function toLocation(text: string): RegistryLocation {
  return /:\d+$/.test(text) ? { address: text } : { file: text };
}

function withoutLastSlash(path: string): string {
  return path.length > 1 && path.endsWith('/') ? path.slice(0, -1) : path;
}

/** Formats an entry for the terminal. The value is truncated, and its control characters are escaped. */
function entryToLine({ path, value, revision, session }: RegistryEntry): string {
  const shown = escapeControls(value.slice(0, valueCharactersMax)) + (value.length > valueCharactersMax ? '…' : '');
  return `${path} = ${shown}  (revision ${revision}${session === undefined ? '' : ', ephemeral'})`;
}

function eventToLines(event: RegistryEvent): readonly string[] {
  if (event.type === 'snapshot') {
    return [...event.entries.map(entryToLine), `end of snapshot (revision ${event.revision})`];
  }
  return event.changes.map((change) =>
    change.type === 'put' ? `put ${entryToLine(change)}` : `delete ${change.path}  (revision ${event.revision})`,
  );
}
