import type { Command } from 'commander';
import type { StreamCommandParts } from '../add-stream-commands.js';
import { CommandFailure, exitCodes } from '../exit-code.js';
import type { GuestFlags } from '../guest-commands.js';
import type { Flags } from '../../config/settings.js';
import type { Terminal } from '../terminal.js';

interface BenchFlags extends GuestFlags {
  readonly to?: string;
  readonly mqtt?: string;
  readonly duration: string;
  readonly bytes: string;
  readonly inFlight: string;
}

/** Adds `scalebus drain`, `backup`, `bench` and `doctor`. */
export function addOperationsCommands(program: Command, parts: StreamCommandParts, terminal: Terminal): void {
  const { command, run, count, gather } = parts;
  command(program, 'drain <name>', 'move the work of a node to the others, then stop it')
    .option('--wait <MS>', 'milliseconds to wait until all data has a complete copy', '300000')
    .option('--force', 'do not wait for copies')
    .action((name: string, flags: GuestFlags & { readonly wait: string; readonly force?: boolean }) => {
      const waitMs = flags.force === true ? 0 : count(flags.wait, 'wait');
      return run(flags, async (work) => (await import('./drain-command.js')).drainNode(work, name, waitMs));
    });
  command(program, 'backup <folder>', 'copy the data folders of all running nodes, as they are at one moment').action(
    (folder: string, flags: GuestFlags) =>
      run(flags, async (work) => (await import('./backup-command.js')).backUp(work, folder)),
  );
  command(program, 'bench', 'measure events, calls and MQTT; it takes a whole core of two nodes')
    .option('--to <NAME>', 'node that gets the events and calls; default any other node')
    .option('--mqtt <HOST:PORT>', 'broker to measure; a second address after a comma is that of the subscriber')
    .option('--duration <MS>', 'milliseconds for each figure', '3000')
    .option('--bytes <N>', 'size of a message', '100')
    .option('--in-flight <N>', 'messages on their way at once', '256')
    .action((flags: BenchFlags) => {
      const load = {
        durationMs: count(flags.duration, 'duration'),
        bytes: count(flags.bytes, 'bytes'),
        inFlight: count(flags.inFlight, 'in-flight'),
      };
      return run(flags, async (work) => (await import('./bench-command.js')).measureCluster(work, flags, load));
    });
  program
    .command('doctor')
    .description('check whether this machine suits a node; takes the config file and variables of the node')
    .option('--config <FILE>', 'config file of the node')
    .option('--listen <HOST:PORT>', 'address of the node')
    .option('--seed <HOST:PORT>', 'address of a running node; can be repeated', gather)
    .option('--data <DIR>', 'data folder of the node')
    .option('--json', 'print JSON lines')
    .action(async (flags: Flags & { readonly json?: boolean }) => {
      const { examine } = await import('./doctor-command.js');
      if (!(await examine(flags, terminal, flags.json === true))) throw new CommandFailure(exitCodes.failed);
    });
}
