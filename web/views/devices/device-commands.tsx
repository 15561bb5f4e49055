import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { DeviceCommandResult } from '../../../src/features/devices/api.ts';
import type { CommandModel } from '../../../src/features/devices/api/product.ts';
import { post } from '../../data/api.ts';
import { timeToText, toVisible } from '../../data/format.ts';
import { Card, Notice, Text } from '../../ui/basics.tsx';
import { Action, Dialog } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { AnyCommandFields, CommandFields, readAnyCommand, readCommand } from './command-fields.tsx';
import type { DeviceProps } from './device-values.tsx';
import { findOwn, limitsToText, titleOf, valueWithUnit } from './model-values.ts';
import { DialogButton, Titled } from './parts.tsx';

function QueuedCommand({
  device,
  of: { id, untilMs },
  title,
  mayChange,
}: {
  device: string;
  of: { readonly id: string; readonly untilMs: number };
  title: string;
  mayChange: boolean;
}): VNode {
  const cancel = async (): Promise<void> => {
    if (!(await post('devices/cancel', { device, id }))) {
      throw new Error('The command has ended meanwhile, and the device may have got it.');
    }
  };
  return (
    <div class="notice info top kept-command">
      <Text of={`${title} waits for the device until ${timeToText(untilMs)}.`} />
      {mayChange && <Action label="Cancel the command" question={`${device} will not get ${title}.`} run={cancel} />}
    </div>
  );
}

/**
 * The Commands card on a device's page. It lists the commands that the product's model declares, each with a form to
 * send it, and the commands that are queued until the device connects.
 */
export function Commands({
  info: { device, kept: queuedCommands = [] },
  product,
  mayChange,
}: DeviceProps): VNode | null {
  const [resultMessage, setResultMessage] = useState('');
  const commands = product?.commands;
  const send = async (command: ReturnType<typeof readCommand>): Promise<void> => {
    setResultMessage('');
    const result = await post('devices/command', { ...command, device });
    setResultMessage(resultToText(result, command.name, findOwn(commands, command.name)));
  };
  const confirmation = `The command goes to ${device}.`;
  if (!mayChange && queuedCommands.length === 0) return null;
  const tools = mayChange && commands === undefined && (
    <Action
      label="Send a command"
      question={confirmation}
      run={async (values) => send(readAnyCommand(values, product))}
    >
      <AnyCommandFields product={product} />
    </Action>
  );
  return (
    <Card
      title="Commands"
      note={commands === undefined ? 'No model lists its commands, so it can get any.' : undefined}
      tools={tools}
    >
      <Notice tone="good" text={resultMessage} />
      {queuedCommands.map((one) => (
        <QueuedCommand
          key={one.id}
          device={device}
          of={one}
          title={titleOf(one.name, findOwn(commands, one.name))}
          mayChange={mayChange}
        />
      ))}
      {mayChange && commands !== undefined && (
        <CommandTable commands={commands} confirmation={confirmation} send={send} />
      )}
    </Card>
  );
}

interface CommandTableProps {
  commands: Readonly<Record<string, CommandModel>>;
  confirmation: string;
  send: (command: ReturnType<typeof readCommand>) => Promise<void>;
}

/** Lists the commands of a product, each with a button that sends it. */
function CommandTable({ commands, confirmation, send }: CommandTableProps): VNode {
  return (
    <Table
      name="Commands"
      rows={Object.entries(commands)}
      keyOf={([name]) => name}
      empty="Its product has no commands."
      columns={[
        ['Command', ([name, model]) => <Titled name={name} model={model} />],
        ['Input', ([, { input }]) => input && (limitsToText(input) || input.type), 'wide'],
        [
          'Actions',
          ([name, model]) => (
            <DialogButton label="Send" name={titleOf(name, model)}>
              {(close) => (
                <Dialog
                  label={toVisible(`Send ${titleOf(name, model)}`, 60)}
                  question={confirmation}
                  run={async (values) => send(readCommand(values, name, model))}
                  onClose={close}
                >
                  <CommandFields command={model} />
                </Dialog>
              )}
            </DialogButton>
          ),
          'right',
        ],
      ]}
    />
  );
}

function resultToText(result: DeviceCommandResult, name: string, model: CommandModel | undefined): string {
  const output = result.status === 'replied' ? valueWithUnit(result.output ?? undefined, model?.output) : '';
  const outcomes = {
    replied: output === '' ? 'the device has done it.' : `the device replied ${output}`,
    sent: 'sent.',
    kept: 'kept until the device connects.',
  };
  return `${titleOf(name, model)} at ${timeToText(Date.now())}: ${outcomes[result.status]}`;
}
