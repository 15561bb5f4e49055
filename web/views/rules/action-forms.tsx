/**
 * The forms of the composer, the console's visual rule editor, for each kind of action that a rule can run, such as
 * publishing an event or sending an HTTP request. Each input is bound by its `of` prop to a `YamlCursor`, which reads
 * and edits one field of the rule's YAML text. Emptying an input normally removes its field, which `keepsEmptyField`
 * prevents. `OtherFields` shows the fields for which a form has no input.
 */
import type { VNode } from 'preact';
import type { ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import { useComposer } from './composer-context.ts';
import { ConditionField } from './condition-field.tsx';
import {
  type Choice,
  ChoiceField,
  Entries,
  ExpressionField,
  Input,
  OtherFields,
  Select,
  TextField,
  StringListField,
  toChoices,
  ValueField,
} from './inputs.tsx';
import type { YamlCursor } from './yaml-cursor.ts';
import { ValuesField } from './stage-forms.tsx';

/** Props of an action's form. `of` points to the field that names the action, such as `http`. */
export interface ActionProps {
  readonly of: YamlCursor;
}

/** Form of the `to` action, which publishes the rule's output on a topic. */
export function PublishForm({ of }: ActionProps): VNode {
  return <TextField label="Topic" of={of} hint="/hot/{device}" keepsEmptyField isCode isWide />;
}

/** Form of the `delay` step. */
export function DelayForm({ of }: ActionProps): VNode {
  return <TextField label="Time" of={of} hint="5s" keepsEmptyField />;
}

/** Form of a `where` step in a list of steps. */
export function FilterForm({ of }: ActionProps): VNode {
  return <ConditionField label="Continue only if" of={of} phase="action" />;
}

/** Form of the `command` action. It offers the commands and inputs of the product's model. */
export function CommandForm({ of }: ActionProps): VNode {
  const { products } = useComposer();
  const [product, name, input] = [of.field('product'), of.field('name'), of.field('input')];
  const commands = commandsOf(products.find((one) => one.name === product.text));
  const model = commands.find((one) => one.name === name.text)?.input;
  // Shows one input for each declared field, unless the rule already gives the input as a single expression.
  const fields = input.isMap || !input.isGiven ? model?.fields : undefined;
  const selectCommand = (one: string): void => {
    name.set(one);
    input.set(undefined);
  };
  return (
    <>
      <TextField label="Product" of={product} suggestions={products.map((one) => one.name)} keepsEmptyField />
      <TextField label="Device" of={of.field('device')} hint="{device}" keepsEmptyField isCode />
      {commands.length === 0 ? (
        <TextField label="Command" of={name} keepsEmptyField />
      ) : (
        <Select
          label="Command"
          value={name.text}
          choices={commands.map((one): Choice => [one.name, one.title])}
          onInput={selectCommand}
        />
      )}
      {Object.entries(fields ?? {}).map(([field, one]) => (
        <ValueField key={`${name.text} ${field}`} label={one.title ?? field} of={input.entry(field)} model={one} />
      ))}
      {fields !== undefined && <OtherFields of={input} known={Object.keys(fields)} />}
      {fields === undefined &&
        (model === undefined || model.type === 'object' || input.isMap ? (
          <ValuesField label="Input" of={input} />
        ) : (
          <ValueField label="Input" of={input} model={model} />
        ))}
      <ChoiceField
        label="If the device is offline"
        of={of.field('ifOffline')}
        choices={Object.entries({ fail: 'Fail', keep: 'Keep the command' })}
      />
      {(of.field('ifOffline').text === 'keep' || of.field('keep').isGiven) && (
        <TextField label="Keep it for" of={of.field('keep')} />
      )}
      <ChoiceField
        label="Wait"
        of={of.field('wait')}
        choices={Object.entries({ replied: 'For the answer', sent: 'Until it is sent' })}
      />
      <Timeout of={of} />
      <TextField label="Topic for the answer" of={of.field('answerTo')} isCode />
      <OtherFields
        of={of}
        known={['product', 'device', 'name', 'input', 'ifOffline', 'keep', 'wait', 'timeout', 'answerTo']}
      />
    </>
  );
}

/**
 * Lists a product's commands. If it has writable properties, the built-in command `write`, which sets them, is added.
 */
function commandsOf(
  product: ProductModel | undefined,
): { name: string; title: string; input?: ValueModel | undefined }[] {
  const declaredCommands = Object.entries(product?.commands ?? {}).map(([name, { title = name, input }]) => ({
    name,
    title,
    input,
  }));
  const writable = Object.entries(product?.properties ?? {}).filter(([, { write }]) => write === true);
  if (writable.length === 0 || declaredCommands.some(({ name }) => name === 'write')) return declaredCommands;
  return [
    ...declaredCommands,
    { name: 'write', title: 'Set properties', input: { type: 'object', fields: Object.fromEntries(writable) } },
  ];
}

/**
 * The fields of `notify` that are specific to each way of sending. A `receiver` is a mailbox, webhook or chat that is
 * configured outside the rule.
 */
const channelFields: Readonly<Record<string, readonly string[]>> = {
  receiver: ['receiver'],
  webhook: ['webhook', 'body', 'headers', 'timeout', 'tls'],
  mail: ['mail', 'subject', 'timeout', 'tls'],
};

function chooseChannel(of: YamlCursor, channel: string): void {
  of.field(channel).set(channel === 'mail' ? { server: '', from: '', to: '' } : '');
  for (const name of new Set(Object.values(channelFields).flat())) {
    if (channelFields[channel]?.includes(name) !== true) of.field(name).set(undefined);
  }
}

/** Form of the `notify` action. */
export function NotifyForm({ of }: ActionProps): VNode {
  const { suggestions, receivers } = useComposer();
  const [receiver, mail, webhook, text] = [
    of.field('receiver'),
    of.field('mail'),
    of.field('webhook'),
    of.field('text'),
  ];
  const hasWebhook = webhook.isGiven || !(mail.isGiven || receiver.isGiven);
  return (
    <>
      <Select
        label="Send by"
        value={['receiver', 'mail'].find((channel) => of.field(channel).isGiven) ?? 'webhook'}
        choices={Object.entries({ receiver: 'Receiver', webhook: 'Webhook', mail: 'Mail' })}
        onInput={(channel) => chooseChannel(of, channel)}
      />
      {receiver.isGiven && <TextField label="Receiver" of={receiver} suggestions={receivers} keepsEmptyField />}
      <TextField label="At most once in" of={of.field('every')} hint="No limit" />
      {hasWebhook && (
        <TextField
          label="URL"
          of={webhook}
          hint="https://chat.example.com/hook or ${RULE_CHAT_URL}"
          keepsEmptyField
          isCode
          isWide
        />
      )}
      {mail.isGiven && <MailFields of={of} />}
      <div class="line">
        <TextField label="Message" of={text} keepsEmptyField isWide />
        <Select
          label="Insert a field"
          value=""
          choices={suggestions.action.list.map(({ expression, label }) => [expression, label])}
          onInput={(expression) => text.set(`${text.text} {${expression}}`.trimStart())}
        />
      </div>
      {hasWebhook && <Headers of={of} />}
      <OtherFields
        of={of}
        known={[
          'receiver',
          'mail',
          'webhook',
          'text',
          'every',
          mail.isGiven ? 'subject' : '',
          hasWebhook ? 'headers' : '',
        ]}
      />
    </>
  );
}

function MailFields({ of }: { of: YamlCursor }): VNode {
  const mail = of.field('mail');
  return (
    <>
      <TextField
        label="Server"
        of={mail.field('server')}
        hint="smtp://mail.example.com:587"
        keepsEmptyField
        isCode
        isWide
      />
      <TextField label="User" of={mail.field('user')} />
      <TextField label="Password" of={mail.field('password')} hint="${RULE_MAIL_PASSWORD}" isCode />
      <TextField label="Sender" of={mail.field('from')} keepsEmptyField />
      <StringListField label="To" of={mail.field('to')} hint="ann@example.com" />
      <TextField label="Subject" of={of.field('subject')} hint="The message" isWide />
      <OtherFields of={mail} known={['server', 'user', 'password', 'from', 'to']} />
    </>
  );
}

/** Form of the `http` action. */
export function HttpForm({ of }: ActionProps): VNode {
  return (
    <>
      <TextField
        label="URL"
        of={of.field('url')}
        hint="https://erp.example.com/meters/{device}"
        keepsEmptyField
        isCode
        isWide
      />
      <ChoiceField
        label="Method"
        of={of.field('method')}
        choices={toChoices(['POST', 'GET', 'PUT', 'PATCH', 'DELETE'])}
      />
      <Timeout of={of} />
      <Headers of={of} />
      <ValuesField label="Body, if it is not the output of the rule" of={of.field('body')} />
      <OtherFields of={of} known={['url', 'method', 'timeout', 'headers', 'body']} />
    </>
  );
}

/** Form of the `call` action, which calls a method of a service. */
export function CallForm({ of }: ActionProps): VNode {
  return (
    <>
      <TextField label="Service" of={of.field('service')} keepsEmptyField />
      <TextField label="Method" of={of.field('method')} keepsEmptyField />
      <Timeout of={of} />
      <ValuesField label="Input, if it is not the output of the rule" of={of.field('input')} />
      <OtherFields of={of} known={['service', 'method', 'timeout', 'input']} />
    </>
  );
}

/** Form of the `set` action, which writes a value to a shared map. */
export function SetForm({ of }: ActionProps): VNode {
  return (
    <>
      <TextField label="Shared map" of={of.field('map')} keepsEmptyField />
      <ExpressionField label="Key" of={of.field('key')} phase="action" keepsEmptyField />
      <TextField label="Keep it for" of={of.field('ttl')} hint="For ever" />
      <ValuesField label="Value, if it is not the output of the rule" of={of.field('value')} />
      <OtherFields of={of} known={['map', 'key', 'ttl', 'value']} />
    </>
  );
}

/**
 * Form of the `stream` and `bridge` actions, which append the rule's output to a stream or pass it to a bridge.
 * Entering a topic expands the short form, a plain name, to a map.
 */
export function StreamOrBridgeForm({ of }: ActionProps): VNode {
  const { streams, bridges } = useComposer();
  const isStream = /^stream$/i.test(String(of.path.at(-1)));
  const topic = of.field('topic');
  return (
    <>
      <TextField
        label={isStream ? 'Stream' : 'Bridge'}
        of={of.isMap ? of.field('name') : of}
        suggestions={isStream ? streams : bridges}
        keepsEmptyField
      />
      <Input
        label="Topic there"
        hint="That of the event"
        value={topic.text}
        isCode
        onInput={(typed) => (of.isMap ? topic.set(typed || undefined) : of.set({ name: of.value, topic: typed }))}
      />
      <OtherFields of={of} known={['name', 'topic']} />
    </>
  );
}

function Timeout({ of }: ActionProps): VNode {
  return <TextField label="Timeout" of={of.field('timeout')} hint="10s" />;
}

function Headers({ of }: ActionProps): VNode {
  return (
    <Entries label="Headers" noun="header" of={of.field('headers')} newEntry={['authorization', '']}>
      {(entry) => <TextField label="Text" of={entry} hint="Bearer ${RULE_TOKEN}" keepsEmptyField isCode />}
    </Entries>
  );
}
