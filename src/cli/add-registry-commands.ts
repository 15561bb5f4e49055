import type { Command } from 'commander';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags } from './guest-commands.js';
import { type CopyFlags, copyKeys, findRegistryFile, type RegistryPlace, withRegistry } from './open-registry.js';
import {
  changeVoters,
  deleteKey,
  getKey,
  listKeys,
  putKey,
  type RegistryFlags,
  type RegistryWork,
  showVoters,
  watchKeys,
} from './registry-commands.js';
import { runLocked } from './run-locked.js';
import type { Terminal } from './terminal.js';
import { type Change, reportChange } from './report-change.js';

type Flags = GuestFlags & RegistryFlags;

/** Adds `scalebus registry …`, and returns that command. */
export function addRegistryCommands(
  program: Command,
  parts: Pick<StreamCommandParts, 'command' | 'run'>,
  terminal: Terminal,
): Command {
  const command: StreamCommandParts['command'] = (...words) =>
    parts.command(...words).option('--registry-config <FILE>', 'use the ZooKeeper, etcd or database of this YAML file');
  const run = createRun(parts.run, terminal);
  const registry = program.command('registry').description('use the registry: keys that all nodes agree on, and locks');
  command(registry, 'ls [path]', 'list a path and all keys below it')
    .option('--stale', 'accept an old answer, which needs no majority')
    .action((path: string | undefined, flags: Flags) => run(flags, (work) => listKeys(work, path ?? '/')));
  command(registry, 'get <path>', 'print the value of a key')
    .option('--stale', 'accept an old answer, which needs no majority')
    .action((path: string, flags: Flags) => run(flags, (work) => getKey(work, path)));
  command(registry, 'put <path> <value>', 'write a key')
    .option('--if-revision <N>', 'only if the key has this revision; 0: only if it does not exist')
    .action((path: string, value: string, flags: Flags) =>
      run(flags, (work) => putKey(work, path, value), { action: 'registry/put', subject: path }),
    );
  command(registry, 'delete <path>', 'delete one key')
    .option('--if-revision <N>', 'only if the key has this revision')
    .action((path: string, flags: Flags) =>
      run(flags, (work) => deleteKey(work, path), { action: 'registry/delete', subject: path }),
    );
  command(registry, 'watch [path]', 'print a path and all keys below it, and then each change')
    .option('--after <REVISION>', 'print only the changes after this revision')
    .action((path: string | undefined, flags: Flags) => run(flags, (work) => watchKeys(work, path ?? '/')));
  command(registry, 'lock <name> <command...>', 'run a command while a lock is held: lock NAME -- COMMAND')
    .option('--wait <MS>', 'give up after this time; 0 tries once')
    .option('--session <MS>', 'time after which the lock of a killed holder is free', '5000')
    .action((name: string, words: readonly string[], flags: Flags) =>
      run(flags, (work) => runLocked(work, name, words)),
    );
  registry
    .command('copy')
    .description('copy all lasting keys to another registry')
    .requiredOption('--from <PLACE>', 'a YAML file with a registry block, or HOST:PORT of a voter')
    .requiredOption('--to <PLACE>', 'the same for the target')
    .option('--follow', 'copy later changes too, until Ctrl-C')
    .option('--overwrite', 'replace all keys of a target that is not empty')
    .option('--reset-tokens', 'do not keep fencing tokens growing')
    .action((flags: CopyFlags) => copyKeys(flags, terminal));
  const voters = registry.command('voters').description('show and change the voters');
  command(voters, 'status', 'show what each voter does').action((flags: Flags) => run(flags, showVoters));
  command(voters, 'add <address>', 'make a running node with --data a voter').action((address: string, flags: Flags) =>
    run(flags, (work) => changeVoters(work, 'add', address), { action: 'registry/voters/add', subject: address }),
  );
  command(voters, 'remove <address>', 'remove a voter; its node keeps running').action(
    (address: string, flags: Flags) =>
      run(flags, (work) => changeVoters(work, 'remove', address), {
        action: 'registry/voters/remove',
        subject: address,
      }),
  );
  return registry;
}

/** The function runs work at the registry. A change goes into the audit log of the node, unless a file names the registry and no node is used. */
function createRun(asGuest: StreamCommandParts['run'], terminal: Terminal) {
  return (flags: Flags, work: (work: RegistryWork) => Promise<void>, change?: Change): Promise<void> => {
    const runAt = (place: RegistryPlace): Promise<void> =>
      withRegistry(place, flags, terminal, (voters) =>
        work({ registry: voters.registry, voters, terminal, json: flags.json === true, flags }),
      );
    const file = findRegistryFile(flags, terminal);
    if (file !== undefined) return runAt({ file });
    return asGuest(flags, (connected) => {
      const place = { address: connected.guest.host.address };
      return change === undefined ? runAt(place) : reportChange(connected, change, () => runAt(place));
    });
  };
}
