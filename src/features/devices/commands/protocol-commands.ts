import { optionError } from '../../../base/option-checks.ts';
import { CommandFailure, exitCodes } from '../../../host/commands/exit-code.ts';
import { fields } from '../../../config/kinds.ts';
import { defineGroup, defineLocalCommand } from '../../../host/commands/command.ts';
import { flag, json, optional, repeated, required } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';

const loadProfiles = async (): Promise<ReadonlyMap<string, string>> =>
  (await import('../profiles/built-in-profiles.ts')).builtInProfiles;

/** CLI and HTTP operations for protocols and products. They do not need the device directory. */
export const protocolOperations = [
  defineGroup('protocol', 'try device protocols and profiles, without a node'),
  defineLocalCommand({
    usage: 'protocol try <protocol>',
    summary: 'show how a module, a profile or a built-in protocol decodes messages',
    flags: fields({
      topic: flag('--topic <TOPIC>', 'topic of the messages that follow; can be repeated', repeated),
      hex: flag('--hex <BYTES>', 'a message, such as "aa 01 ff"; can be repeated', repeated),
      text: flag('--text <TEXT>', 'a message as text; can be repeated', repeated),
      base64: flag('--base64 <BYTES>', 'a message in Base64; can be repeated', repeated),
      command: flag('--command <NAME>', 'then show the message of this command'),
      input: flag('--input <VALUE>', 'input of the command, JSON or a string'),
      device: flag('--device <PRODUCT/ID>', 'device of the command; default that of the last message'),
      product: flag('--product <FILE>', 'also check the values against this model'),
      json,
    }),
    whyNoEndpoint: 'It loads a JavaScript module. It needs no node.',
    run: async (work, input) => {
      const { tryProtocol } = await import('./try-protocol.ts');
      if (!(await tryProtocol(work, input.protocol, input))) throw new CommandFailure(exitCodes.failed);
    },
  }),
  defineOperation({
    summary: 'get the included profiles as YAML, by name',
    http: 'GET /api/profiles',
    right: ['view', 'devices'],
    handleHttp: async () => Object.fromEntries(await loadProfiles()),
    commands: ['protocol show'],
  }),
  defineLocalCommand({
    usage: 'protocol show <name>',
    summary: 'print a built-in profile as a starting point for your own',
    run: async ({ terminal }, { name }) => {
      const profiles = await loadProfiles();
      const text = profiles.get(name);
      if (text === undefined) throw optionError('the profile', `give ${[...profiles.keys()].join(', ')}`, name);
      terminal.line(text.trimEnd());
    },
  }),
  defineGroup('product', 'read the models of products, without a node'),
  defineOperation({
    summary: 'validate scalebus, JetLinks, Aliyun or DTDL models, and return them in the scalebus format',
    input: fields({ text: required('YAML or JSON'), name: optional('the name of a product that has none') }),
    http: 'POST /api/products/check',
    right: ['manage', 'resources'],
    audit: false,
    // A source that has `text` is never read from disk, so `file` is only a name here.
    handleHttp: async ({ name = '', text }, { clock }) =>
      (await import('../products/product-files.ts')).readSentProducts(clock, { file: name || 'product', text }),
    commands: ['product show'],
  }),
  defineLocalCommand({
    usage: 'product show <file>',
    summary: 'check a model of scalebus, JetLinks, Aliyun or DTDL, and print it as a resource',
    run: async ({ terminal }, { file }) => {
      const [{ readProductFiles }, { stringify }] = [
        await import('../products/product-files.ts'),
        await import('yaml'),
      ];
      const models = await readProductFiles([file], (warning) => terminal.note(warning));
      const documents = models.map((model) => stringify({ kind: 'product', ...model }));
      terminal.line(documents.join('---\n').trimEnd());
    },
  }),
];
