import type { Command } from 'commander';
import type { StreamQuery } from '../state/streams/stream-access.js';
import { type GuestFlags, type GuestWork, textToValue } from './guest-commands.js';
import { readPairs } from './read-pairs.js';
import {
  appendToStream,
  type DefineFlags,
  defineStream,
  listStreams,
  readStream,
  removeStream,
  resetConsumer,
  showConsumers,
  showStream,
  toStart,
} from './stream-commands.js';

/** What the commands need of the command line. */
export interface StreamCommandParts {
  /** Adds a command that connects to a node. */
  readonly command: (parent: Command, usage: string, description: string) => Command;
  readonly run: (flags: GuestFlags, work: (work: GuestWork) => Promise<void>) => Promise<void>;
  readonly count: (text: string | undefined, option: string) => number;
  readonly gather: (word: string, before: readonly string[] | undefined) => readonly string[];
  readonly note: (text: string) => void;
}

/** Adds `scalebus stream …` and `scalebus consumer …`. */
export function addStreamCommands(program: Command, parts: StreamCommandParts): void {
  const streams = program.command('stream').description('use streams: events that a node with --data keeps');
  addStreamLook(streams, parts);
  addStreamWrite(streams, parts);
  addConsumerCommands(program.command('consumer').description('use the consumers of streams'), parts);
}

function addStreamLook(streams: Command, { command, run, count, gather }: StreamCommandParts): void {
  command(streams, 'ls', 'list the streams and where they live').action((flags: GuestFlags) => run(flags, listStreams));
  command(streams, 'info <name>', 'show a stream and its consumers').action((name: string, flags: GuestFlags) => {
    return run(flags, (work) => showStream(work, name));
  });
  command(streams, 'read <name>', 'print the events of a stream, and then what comes')
    .option('--from <START>', 'start, new, a sequence, or a date', 'start')
    .option('--topic <PATTERN>', 'only events on this pattern; can be repeated', gather)
    .option('--count <N>', 'stop after N events')
    .option('--until-now', 'stop after the last event that is there')
    .action((name: string, flags: GuestFlags & ReadFlags) => {
      const query: StreamQuery = {
        stream: name,
        from: toStart(flags.from),
        ...(flags.topic === undefined ? {} : { topics: flags.topic }),
        untilNow: flags.untilNow === true,
      };
      const countMax = count(flags.count, 'count');
      return run(flags, (work) => readStream(work, query, countMax));
    });
}

interface ReadFlags {
  readonly from: string;
  readonly topic?: readonly string[];
  readonly count?: string;
  readonly untilNow?: boolean;
}

function addStreamWrite(streams: Command, { command, run, gather, note }: StreamCommandParts): void {
  command(streams, 'define <name>', 'make a stream; defining it again with the same options changes nothing')
    .option('--topic <PATTERN>', 'record events on this pattern; can be repeated', gather)
    .option(
      '--source <[EDGE:]STREAM>',
      'collect a stream of this cluster, of an edge, of * or of hub; can be repeated',
      gather,
    )
    .option('--max-age <SECONDS>', 'delete older events')
    .option('--max-bytes <N>', 'delete the oldest events beyond this size')
    .option('--max-events <N>', 'delete the oldest events beyond this number')
    .option('--max-per-topic <N>', 'keep only the newest events of each topic')
    .option('--until-acknowledged', 'delete what every consumer has acknowledged')
    .option('--when-full <POLICY>', 'drop-oldest or refuse')
    .option('--sync <WHEN>', 'always, interval or never: what a receipt survives')
    .option('--copies <N>', '2: a second node has each record, and takes over')
    .option('--strict', 'two copies, and never two homes; needs a registry')
    .action((name: string, flags: GuestFlags & DefineFlags) => run(flags, (work) => defineStream(work, name, flags)));
  command(streams, 'append <name> [value]', 'store a value (JSON or a text)')
    .option('--topic <TOPIC>', 'topic of the event')
    .option('--id <ID>', 'a second event with this id is not stored')
    .option('--header <NAME=VALUE>', 'header of the event; can be repeated', gather)
    .action((stream: string, text: string | undefined, flags: GuestFlags & AppendFlags) => {
      const request = {
        stream,
        value: textToValue(text, note),
        headers: readPairs(flags.header ?? [], 'header'),
        ...(flags.topic === undefined ? {} : { topic: flags.topic }),
        ...(flags.id === undefined ? {} : { id: flags.id }),
      };
      return run(flags, (work) => appendToStream(work, request));
    });
  command(streams, 'remove <name>', 'delete a stream with its records and consumers').action(
    (name: string, flags: GuestFlags) => run(flags, (work) => removeStream(work, name)),
  );
}

interface AppendFlags {
  readonly topic?: string;
  readonly id?: string;
  readonly header?: readonly string[];
}

function addConsumerCommands(consumers: Command, { command, run }: StreamCommandParts): void {
  command(consumers, 'ls <stream>', 'list the consumers of a stream').action((stream: string, flags: GuestFlags) => {
    return run(flags, (work) => showConsumers(work, stream));
  });
  command(consumers, 'info <stream> <consumer>', 'show a consumer').action(
    (stream: string, consumer: string, flags: GuestFlags) =>
      run(flags, (work) => showConsumers(work, stream, consumer)),
  );
  command(consumers, 'reset <stream> <consumer>', 'set the position of a consumer')
    .requiredOption('--from <START>', 'start, new, a sequence, or a date')
    .action((stream: string, consumer: string, flags: GuestFlags & { readonly from: string }) => {
      const from = toStart(flags.from);
      return run(flags, (work) => resetConsumer(work, { stream, consumer, from }));
    });
}
