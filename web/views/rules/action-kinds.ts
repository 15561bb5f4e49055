/**
 * The catalogue of actions in the composer, the console's visual rule editor. An action is what a rule does with its
 * result, such as sending a notification. Each is shown as a card with a title, a one-line summary and a form. An item
 * in one of a rule's lists is a *step*: an action, a delay, a condition or a nested list.
 */
import type { VNode } from 'preact';
import {
  type ActionProps,
  CallForm,
  CommandForm,
  DelayForm,
  FilterForm,
  HttpForm,
  NotifyForm,
  PublishForm,
  StreamOrBridgeForm,
  SetForm,
} from './action-forms.tsx';
import type { ComposerState } from './composer-context.ts';
import { firstCondition } from './condition-field.tsx';
import { capturesOf, conditionToWords, eventPatternsOf, findDeviceSource, defaultKeyOf } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';

/** Describes how the composer shows and creates one kind of action. */
export interface ActionKind {
  /** Name of the action's field in a rule, such as `http`. */
  readonly name: string;
  readonly title: string;
  /** Set if the value is a list of steps, which get their own cards. */
  readonly isGroup?: true;
  readonly Form?: (props: ActionProps) => VNode;
  /** Returns the initial value of a new action. */
  readonly create: (composer: ComposerState) => unknown;
  /**
   * Returns the summary on the card. `of` points to the action's field in the rule's YAML. By default the summary is
   * that field's value.
   */
  readonly describe?: (of: YamlCursor, composer: ComposerState) => string;
}

const describeFields =
  (...names: string[]) =>
  (of: YamlCursor): string =>
    names
      .map((name) => of.field(name).text)
      .filter(Boolean)
      .join(' · ');

/** Whether the rule's topic patterns capture `{device}`, so that an action can refer to it. */
const capturesDevice = (rule: YamlCursor): boolean => capturesOf(eventPatternsOf(rule)).includes('device');

/** Actions that are also allowed at the top level of a rule, where they run in parallel. */
export const topLevelKinds: readonly ActionKind[] = [
  {
    name: 'notify',
    title: 'Notify people',
    Form: NotifyForm,
    create: ({ rule }) => ({
      webhook: '',
      text: rule.field('alarm').isGiven ? 'The alarm {alarm.rule} of {alarm.key} is {alarm.change}.' : '',
    }),
    describe: describeFields('receiver', 'text'),
  },
  {
    name: 'command',
    title: 'Send a command',
    Form: CommandForm,
    create: ({ rule }) => {
      const source = findDeviceSource(eventPatternsOf(rule));
      return {
        product: source ? source.product || '{product}' : '',
        device: capturesDevice(rule) ? '{device}' : '',
        name: '',
      };
    },
    describe: describeFields('name', 'product', 'device', 'input'),
  },
  {
    name: 'to',
    title: 'Publish',
    Form: PublishForm,
    create: ({ rule }) => `/${rule.field('name').text || 'output'}${capturesDevice(rule) ? '/{device}' : ''}`,
  },
  {
    name: 'http',
    title: 'Send an HTTP request',
    Form: HttpForm,
    create: () => ({ url: '' }),
    describe: describeFields('method', 'url'),
  },
  { name: 'bridge', title: 'Send to a bridge', Form: StreamOrBridgeForm, create: ({ bridges }) => bridges[0] ?? '' },
  { name: 'stream', title: 'Append to a stream', Form: StreamOrBridgeForm, create: ({ streams }) => streams[0] ?? '' },
  {
    name: 'call',
    title: 'Call a service',
    Form: CallForm,
    create: () => ({ service: '', method: '' }),
    describe: describeFields('service', 'method'),
  },
  {
    name: 'set',
    title: 'Write to a shared map',
    Form: SetForm,
    create: ({ rule }) => ({
      map: '',
      // A rule with `total`, which aggregates over many devices, provides its own `key`.
      key: rule.field('total').isGiven ? 'key' : (defaultKeyOf(rule.field('from').value) ?? 'topic'),
    }),
    describe: describeFields('map', 'key'),
  },
];

/** All kinds that a list of steps can contain. */
export const actionKinds: readonly ActionKind[] = [
  ...topLevelKinds,
  { name: 'delay', title: 'Wait', Form: DelayForm, create: () => '5s' },
  {
    name: 'where',
    title: 'Continue only if',
    Form: FilterForm,
    create: ({ suggestions: offers }) => firstCondition(offers.action, true),
    describe: (of, { suggestions: offers }) => conditionToWords(of.text, offers.action),
  },
  { name: 'steps', title: 'Group in order', isGroup: true, create: () => [], describe: () => '' },
  { name: 'parallel', title: 'Group side by side', isGroup: true, create: () => [], describe: () => '' },
];
