/**
 * Small components that the console's device and product pages share: dialogs, labelled form fields, badges and lists.
 * The prop `of` is always the data to show.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { DeviceInfo } from '../../../src/features/devices/api.ts';
import { toVisible } from '../../data/format.ts';
import { Badge, Figures, Link, Text } from '../../ui/basics.tsx';

/**
 * A button that opens a dialog. `name` extends its accessible label, to distinguish it from the same button in other
 * rows.
 */
export function DialogButton({
  label,
  name,
  isPrimary = false,
  children,
}: {
  label: string;
  name?: string;
  isPrimary?: boolean;
  children: (close: () => void) => VNode;
}): VNode {
  // The dialog is created on the click, so it keeps the data that the user saw even if newer data arrives.
  const [dialog, setDialog] = useState<VNode>();
  return (
    <>
      <button
        type="button"
        class={isPrimary ? 'primary' : undefined}
        aria-haspopup="dialog"
        aria-label={name === undefined ? undefined : toVisible(`${label} ${name}`)}
        onClick={() => setDialog(children(() => setDialog(undefined)))}
      >
        {label}
      </button>
      {dialog}
    </>
  );
}

/** A modal dialog for flows with several steps. `children` receives the function that closes it. */
export function Modal({
  title,
  onClose,
  children,
}: {
  title: string;
  onClose: () => void;
  children: (close: () => void) => ComponentChildren;
}): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} class="steps" onClose={onClose} aria-label={title}>
      <div class="stack">
        <h2>{title}</h2>
        {children(() => dialog.current?.close())}
      </div>
    </dialog>
  );
}

/** Wraps an input with a label and a hint below it. `children` receives the attributes that link the input to both. */
export function Labelled({
  label,
  hint = '',
  children,
}: {
  label: string;
  hint?: string | undefined;
  children: (attributes: { readonly id: string; readonly 'aria-describedby': string | undefined }) => ComponentChildren;
}): VNode {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>
        <Text of={label} />
      </label>
      {children({ id, 'aria-describedby': hint === '' ? undefined : `${id}-hint` })}
      {hint !== '' && (
        <small id={`${id}-hint`} class="field-note">
          <Text of={hint} max={400} />
        </small>
      )}
    </div>
  );
}

/** A text input that suggests some values and accepts any other. */
export function AutocompleteField({
  name,
  label,
  hint,
  initial,
  suggestions,
  isRequired = false,
}: {
  name: string;
  label: string;
  hint?: string;
  initial: string;
  suggestions: readonly string[];
  isRequired?: boolean;
}): VNode {
  return (
    <Labelled label={label} hint={hint}>
      {(controlProps) => (
        <>
          <input
            {...controlProps}
            name={name}
            defaultValue={initial}
            list={`${controlProps.id}-list`}
            required={isRequired}
            autocomplete="off"
            spellcheck={false}
          />
          <datalist id={`${controlProps.id}-list`}>
            {suggestions.map((one) => (
              <option key={one} value={one} />
            ))}
          </datalist>
        </>
      )}
    </Labelled>
  );
}

/** A labelled select. The first choice is the default. */
export function SelectField({
  name,
  label,
  choices,
}: {
  name: string;
  label: string;
  choices: readonly (readonly [value: string, text: string])[];
}): VNode {
  return (
    <Labelled label={label}>
      {(controlProps) => (
        <select {...controlProps} name={name}>
          {choices.map(([value, text]) => (
            <option key={value} value={value}>
              {toVisible(text)}
            </option>
          ))}
        </select>
      )}
    </Labelled>
  );
}

/** A labelled checkbox. */
export function CheckboxField({ name, label, isOn = false }: { name: string; label: string; isOn?: boolean }): VNode {
  return (
    <label class="tick">
      <input type="checkbox" name={name} defaultChecked={isOn} />
      <Text of={label} />
    </label>
  );
}

export function StateBadge({ of }: { of: Pick<DeviceInfo, 'state' | 'disabled'> }): VNode {
  return <Badge of={of.disabled === true ? 'disabled' : of.state} />;
}

/** Shows the number of devices in each state. */
export function StateFigures({ of }: { of: Readonly<Record<DeviceInfo['state'], number>> | undefined }): VNode {
  return (
    <Figures
      of={[
        ['Online', of?.online],
        ['Offline', of?.offline],
        ['Silent', of?.silent],
        ['Unknown', of?.unknown],
      ]}
    />
  );
}

const desiredBadges = { 'in-sync': ['good', 'in sync'], pending: ['warn', 'pending'], refused: ['bad', 'refused'] };

/** Shows whether a device has reported its desired values. */
export function DesiredBadge({ of }: { of: keyof typeof desiredBadges }): VNode {
  const [tone, text] = desiredBadges[of];
  return <span class={`badge ${tone}`}>{text}</span>;
}

/** Shows labels or settings as `name=value` chips. */
export function Chips({
  of,
  shownMax = 100,
  linkOf,
}: {
  of: readonly (readonly [string, string])[];
  shownMax?: number;
  linkOf?: (name: string, text: string) => string;
}): VNode {
  if (of.length === 0) return <span class="muted">–</span>;
  return (
    <span class="device-chips">
      {of.slice(0, shownMax).map(([name, text]) => (
        <span key={name}>
          <Text of={name} max={40} />=
          {linkOf === undefined ? <Text of={text} max={60} /> : <Link of={text} href={linkOf(name, text)} />}
        </span>
      ))}
      {of.length > shownMax && <small class="muted">and {of.length - shownMax} more</small>}
    </span>
  );
}

/** Shows the title of a model's property, command, event or setting, followed by the name that devices use. */
export function Titled({ name, model }: { name: string; model: { readonly title?: string } | undefined }): VNode {
  return (
    <>
      <Text of={model?.title ?? name} />{' '}
      {model?.title !== undefined && (
        <code class="muted model-name">
          <Text of={name} />
        </code>
      )}
    </>
  );
}

/** Shows name-value pairs side by side, and omits those without a value. */
export function DetailList({ of }: { of: readonly (readonly [name: string, value: ComponentChildren])[] }): VNode {
  return (
    <dl class="device-facts">
      {of
        .filter(([, value]) => value !== undefined && value !== false)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{typeof value === 'string' ? <Text of={value} /> : value}</dd>
          </div>
        ))}
    </dl>
  );
}

/** Formats a count with its noun, such as `1 device` or `1,200 devices`. */
export function countToText(count: number, noun = 'device'): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;
}
