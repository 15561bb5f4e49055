import type { Command } from 'commander';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags } from './guest-commands.js';
import { readVariable } from './node-config.js';
import {
  changeVoters,
  deleteKey,
  getKey,
  listKeys,
  putKey,
  type RegistryFlags,
  type RegistryWork,
  showVoters,
  toWhole,
  watchKeys,
} from './registry-commands.js';
import { runLocked } from './run-locked.js';

type Flags = GuestFlags & RegistryFlags;

/** Adds `scalebus registry …`, and returns that command. */
export function addRegistryCommands(program: Command, parts: Pick<StreamCommandParts, 'command' | 'run'>): Command {
  const { command } = parts;
  const run = (flags: Flags, work: (work: RegistryWork) => Promise<void>): Promise<void> =>
    parts.run(flags, async ({ guest, terminal, json, timeoutMs }) => {
      const { connectRegistry } = await import('../runtime/registry/connect-registry.js');
      const key = flags.key ?? readVariable(terminal.env, 'SCALEBUS_KEY');
      const sessionMs = toWhole(flags.session, 'session') ?? 10_000;
      const voters = await connectRegistry({ address: guest.host.address, key, timeoutMs, sessionMs });
      try {
        await work({ registry: voters.registry, voters, terminal, json, flags });
      } finally {
        await voters.stop();
      }
    });
  const registry = program.command('registry').description('use the registry: keys that all nodes agree on, and locks');
  command(registry, 'ls [path]', 'list a path and all keys below it')
    .option('--stale', 'accept an old answer, which needs no majority')
    .action((path: string | undefined, flags: Flags) => run(flags, (work) => listKeys(work, path ?? '/')));
  command(registry, 'get <path>', 'print the value of a key')
    .option('--stale', 'accept an old answer, which needs no majority')
    .action((path: string, flags: Flags) => run(flags, (work) => getKey(work, path)));
  command(registry, 'put <path> <value>', 'write a key')
    .option('--if-revision <N>', 'only if the key has this revision; 0: only if it does not exist')
    .action((path: string, value: string, flags: Flags) => run(flags, (work) => putKey(work, path, value)));
  command(registry, 'delete <path>', 'delete one key')
    .option('--if-revision <N>', 'only if the key has this revision')
    .action((path: string, flags: Flags) => run(flags, (work) => deleteKey(work, path)));
  command(registry, 'watch [path]', 'print a path and all keys below it, and then each change')
    .option('--after <REVISION>', 'print only the changes after this revision')
    .action((path: string | undefined, flags: Flags) => run(flags, (work) => watchKeys(work, path ?? '/')));
  command(registry, 'lock <name> <command...>', 'run a command while a lock is held: lock NAME -- COMMAND')
    .option('--wait <MS>', 'give up after this time; 0 tries once')
    .option('--session <MS>', 'time after which the lock of a killed holder is free', '5000')
    .action((name: string, words: readonly string[], flags: Flags) =>
      run(flags, (work) => runLocked(work, name, words)),
    );
  const voters = registry.command('voters').description('show and change the voters');
  command(voters, 'status', 'show what each voter does').action((flags: Flags) => run(flags, showVoters));
  command(voters, 'add <address>', 'make a running node with --data a voter').action((address: string, flags: Flags) =>
    run(flags, (work) => changeVoters(work, 'add', address)),
  );
  command(voters, 'remove <address>', 'remove a voter; its node keeps running').action(
    (address: string, flags: Flags) => run(flags, (work) => changeVoters(work, 'remove', address)),
  );
  return registry;
}
