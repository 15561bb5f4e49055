import { duration, fields, list, path } from '../../config/kinds.ts';
import { defineLocalCommand } from '../../host/commands/command.ts';
import { anyText, flag, json, toggle } from '../../host/operations/inputs.ts';

/** The commands for migrating from another system. */
export const importCommands = [
  defineLocalCommand({
    usage: 'import <file>',
    summary: 'convert the config of another system, such as mosquitto.conf, and report what is left out',
    flags: fields({
      as: flag('--as <FORMAT>', 'file format, mosquitto or nanomq; detected from the name and content by default'),
      out: flag('--out <DIR>', 'output directory', path({ defaultValue: '.' })),
      force: flag('--force', 'overwrite existing files', toggle),
      json,
    }),
    // `whyNoEndpoint` documents why the command has no endpoint in the HTTP API.
    whyNoEndpoint: 'It needs no node.',
    run: async (work, input) => (await import('./import-file.ts')).importFile(work, input),
  }),
  defineLocalCommand({
    usage: 'retained copy <from> <to>',
    summary: 'copy retained messages between two running brokers, each given as mqtt://USER@HOST:PORT or mqtts://',
    flags: fields({
      filters: flag('--filter <FILTER>', 'MQTT topic filter, by default #; can be repeated', list(anyText)),
      replaces: flag('--replace', 'also copy topics that the target has already', toggle),
      ca: flag('--ca <FILE>', 'CA certificate for verifying the brokers', path()),
      cert: flag('--cert <FILE>', 'client certificate', path()),
      certKey: flag('--cert-key <FILE>', 'private key of --cert', path()),
      quietMs: flag(
        '--quiet-time <TIME>',
        'assume that a broker has sent everything after this idle time',
        duration({ defaultValue: '2s' }),
      ),
      json,
    }),
    whyNoEndpoint: 'It talks to the brokers as an MQTT client.',
    run: async (work, input) => (await import('./copy-retained.ts')).copyRetained(work, input),
  }),
];
