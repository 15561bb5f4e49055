import { type Command, Option } from 'commander';
import { ClusterError } from '../../core/errors.js';
import { withoutUndefined } from '../../core/option-checks.js';
import { toJson } from '../../core/plain-json.js';
import { toDurationMs } from '../../features/devices/directory/device-history.js';
import { timeToText } from '../../core/date-text.js';
import type { DeviceFilter, DevicePage, DeviceState } from '../../features/devices/api.js';
import type { StreamCommandParts } from '../add-stream-commands.js';
import { type GuestFlags, type GuestWork, textToValue } from '../guest-commands.js';
import { readPairs, readSecretPairs } from '../read-pairs.js';
import { askDevices, checkDirectory, followDevices } from './ask-devices.js';
import { infoToLines, outcomeToText, statusToLine, toPrintable } from './device-lines.js';

type TextFlag = 'product' | 'parent' | 'delimiter' | 'keep' | 'from' | 'to' | 'every' | 'stream' | 'bridge';

interface DeviceFlags extends GuestFlags, Partial<Record<TextFlag, string>> {
  readonly label?: readonly string[];
  readonly setting?: readonly string[];
  readonly secret?: readonly string[];
  readonly state?: DeviceState;
  readonly wait?: 'replied' | 'sent';
  readonly disable?: true;
  readonly enable?: true;
}

type Action = (work: GuestWork, flags: DeviceFlags, words: readonly string[]) => Promise<void>;

/** Adds `scalebus device …`. */
export function addDeviceCommands(program: Command, { command, run, gather }: StreamCommandParts): void {
  const devices = program.command('device').description('list, import and command devices');
  const add = (usage: string, description: string, action: Action): Command => {
    const added = command(devices, usage, description);
    return added.action(() =>
      run(added.opts<GuestFlags>(), async (work) => {
        await checkDirectory(work);
        await action(work, added.opts<DeviceFlags>(), added.args);
      }),
    );
  };
  const label = ['--label <NAME=VALUE>', 'only devices with this label; can be repeated', gather] as const;
  const product = ['--product <NAME>', 'only devices of this product'] as const;
  add('ls', 'list devices with their states', list)
    .option(...product)
    .option(...label)
    .addOption(
      new Option('--state <STATE>', 'only devices in this state').choices(['online', 'offline', 'silent', 'unknown']),
    );
  add('watch', 'print the states of devices, and then each change', watch)
    .option(...product)
    .option(...label);
  add('info <device>', 'show state, entry, latest values and log of product/id', showInfo);
  add('history <device>', 'print earlier reports', showHistory)
    .option('--from <TIME>', 'a date, or a duration before now such as 2h')
    .option('--to <TIME>', 'the end; now by default')
    .option('--every <DURATION>', 'one line of means for each period, such as 5m')
    .option('--stream <NAME>', 'the stream to read')
    .option('--bridge <NAME>', 'read the database of this bridge');
  add('command <device> <name> [input]', "send a command to product/id, or to all of 'product/*' or '*'", send)
    .option(...label)
    .addOption(new Option('--wait <UNTIL>', 'when the command is done').choices(['replied', 'sent']))
    .option('--keep <DURATION>', 'keep the command for a device that is away, such as 1h');
  add('import <file>', 'add or change the devices of a CSV file', async (work, flags, [path = '']) =>
    (await import('./import-devices.js')).importDevices(work, path, flags),
  )
    .option('--product <NAME>', 'the product of rows that name none')
    .option('--delimiter <TEXT>', 'what separates the cells; found in the header by default');
  add('put <device>', 'add or change one device', put)
    .option('--parent <DEVICE>', 'the device that it sits behind')
    .option('--label <NAME=VALUE>', 'set a label; can be repeated', gather)
    .option('--setting <NAME=VALUE>', 'set a setting; can be repeated', gather)
    .option('--secret <NAME=VALUE>', 'set a secret, such as password; can be repeated', gather)
    .option('--disable', 'disconnect it and refuse its logins')
    .option('--enable', 'let it log in again');
  add('kick <device>', 'disconnect a device', async (work, _flags, [device = '']) => {
    if (!(await askDevices(work, 'kick', { device }))) {
      throw new ClusterError('not-found', `device ${device} is not online`);
    }
    print(work, { device, kicked: true }, `disconnected ${device}`);
  });
  add('rm <device>', 'forget a device and disconnect it', async (work, _flags, [device = '']) => {
    if (!(await askDevices(work, 'remove', { device }))) throw unknownDevice(device);
    print(work, { device, removed: true }, `removed ${device}`);
  });
}

const list: Action = async (work, flags) => {
  const query = withoutUndefined({ ...toFilter(flags), state: flags.state, limit: 1000 });
  for (let after: string | undefined = ''; after !== undefined;) {
    const { devices, next }: DevicePage = await askDevices(work, 'list', { ...query, after });
    if (devices.length === 0 && after === '' && !work.json) work.terminal.note('no device matches');
    const width = Math.min(40, Math.max(...devices.map(({ device }) => device.length)));
    for (const info of devices) print(work, info, statusToLine(info, width));
    after = next;
  }
};

const watch: Action = async (work, flags) => {
  const { signal } = work.terminal;
  const follow = async (): Promise<void> => {
    for await (const status of followDevices(work, 'watch', toFilter(flags))) print(work, status, statusToLine(status));
    throw new ClusterError('link-lost', 'the node that served the watch has stopped');
  };
  await new Promise((resolve, reject) => {
    signal.addEventListener('abort', resolve, { once: true });
    follow().catch(reject);
  });
};

const showInfo: Action = async (work, _flags, [device = '']) => {
  const [info, values, log] = await Promise.all([
    askDevices(work, 'get', { device }),
    askDevices(work, 'read', { device }),
    askDevices(work, 'log', { device }),
  ]);
  if (!info.registered && info.node === undefined && info.kept === undefined) throw unknownDevice(device);
  print(work, { ...info, ...values, log }, infoToLines(info, values, log).join('\n'));
};

const showHistory: Action = async (work, { from, to, every, stream, bridge }, [device = '']) => {
  const points = await askDevices(work, 'history', withoutUndefined({ device, from, to, every, stream, bridge }));
  for (const point of points) print(work, point, `${timeToText(point.timeMs)}  ${toJson(point.properties)}`);
};

const put: Action = async (work, { parent, label = [], setting = [], secret = [], disable, enable }, [device = '']) => {
  const texts = {
    labels: readPairs(label, 'label'),
    settings: readPairs(setting, 'setting'),
    secrets: readSecretPairs(secret, 'secret'),
  };
  const entry = withoutUndefined({ ...texts, parent, disabled: enable === true ? false : disable });
  const result = await askDevices(work, 'put', { device, entry });
  print(work, { device, result }, `${device} ${result}`);
};

const send: Action = async (work, flags, [device = '', name = '', text]) => {
  const { timeoutMs, terminal } = work;
  const input = text === undefined ? undefined : textToValue(text, (note) => terminal.note(note));
  const keeping =
    flags.keep === undefined ? {} : ({ ifOffline: 'keep', keepMs: toDurationMs('--keep', flags.keep) } as const);
  const command = withoutUndefined({ name, input, timeoutMs, wait: flags.wait, ...keeping });
  if (device !== '*' && !device.endsWith('/*')) {
    if (flags.label !== undefined) {
      throw new ClusterError('invalid-options', "with --label, give '*' or 'product/*' as the device");
    }
    // Longer than the command, so that its reason arrives.
    const result = await askDevices({ ...work, timeoutMs: timeoutMs + 15_000 }, 'command', { device, ...command });
    return print(work, result, outcomeToText(result));
  }
  const filter = toFilter(device === '*' ? flags : { ...flags, product: device.slice(0, -2) });
  let all = 0;
  let failed = 0;
  for await (const outcome of followDevices(work, 'commandAll', { filter, ...command })) {
    all += 1;
    if (outcome.status === 'failed') failed += 1;
    print(work, outcome, toPrintable(`${outcome.device}  ${outcomeToText(outcome)}`));
  }
  if (all === 0) throw new ClusterError('not-found', 'no device matches; see scalebus device ls');
  if (failed > 0) throw new ClusterError('remote', `the command failed for ${failed} of ${all} devices`);
};

function toFilter({ product, label = [] }: DeviceFlags): DeviceFilter {
  return withoutUndefined({ product, labels: readPairs(label, 'label') });
}

function print({ terminal, json }: GuestWork, value: object, line: string): void {
  terminal.line(json ? toJson(value) : line);
}

function unknownDevice(device: string): ClusterError {
  return new ClusterError('not-found', `the cluster knows no device ${device}; see scalebus device ls`);
}
