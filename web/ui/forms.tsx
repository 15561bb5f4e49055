import type { ComponentChildren, VNode } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { messageOf, refresh } from '../data/api.ts';
import { linkWith, parameter } from '../data/routing.ts';
import { Notice, Text } from './basics.tsx';
import { toVisible } from '../data/format.ts';

/** Describes one input of a form. */
export interface FieldProps {
  readonly name: string;
  readonly label: string;
  readonly hint?: string;
  readonly initial?: string;
  readonly isRequired?: boolean;
  /** If set, the input is a drop-down. An empty choice is shown as the hint. */
  readonly choices?: readonly string[];
}

/** The values of a form by field name. */
export type FormValues = Readonly<Record<string, string>>;

/** An input with its label. */
export function Field({ name, label, hint, initial = '', choices, isRequired }: FieldProps): VNode {
  const id = useId();
  const [value, setValue] = useState(initial);
  useLayoutEffect(() => setValue(initial), [initial]);
  const commonProps = {
    id,
    name,
    value,
    onInput: (event: { currentTarget: { value: string } }) => setValue(event.currentTarget.value),
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {choices === undefined ? (
        <input {...commonProps} placeholder={hint} required={isRequired} autocomplete="off" spellcheck={false} />
      ) : (
        <select {...commonProps} value={value || choices[0]}>
          {choices.map((one) => (
            <option key={one} value={one}>
              {one || hint}
            </option>
          ))}
        </select>
      )}
    </div>
  );
}

/** Creates a `submit` handler that passes the form's values to the callback. */
export function onSubmit(
  handle: (values: FormValues) => void,
): (event: Event & { currentTarget: HTMLFormElement }) => void {
  return (event) => {
    event.preventDefault();
    handle(
      Object.fromEntries(
        [...new FormData(event.currentTarget)].flatMap(([name, value]) =>
          typeof value === 'string' ? [[name, value]] : [],
        ),
      ),
    );
  };
}

function applyFilter(values: FormValues): void {
  // `after` and `afterTopic` are pagination cursors, so a new search starts on the first page.
  location.hash = linkWith({ ...values, after: '', afterTopic: '' });
  refresh();
}

/** A form whose values are stored as URL parameters. On a phone, a search with many fields is collapsed. */
export function Filter({ fields, button = 'Search' }: { fields: readonly FieldProps[]; button?: string }): VNode {
  const [isOpen, setOpen] = useState(false);
  const activeFilterCount = fields.filter(({ name }) => parameter(name) !== '').length;
  return (
    <form class="filter" onSubmit={onSubmit(applyFilter)}>
      {button === 'Search' && fields.length > 2 && (
        <button type="button" class="fold" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {activeFilterCount === 0 ? 'Filters' : `Filters: ${activeFilterCount} in use`}
        </button>
      )}
      {fields.map((field) => (
        <Field key={field.name} {...field} initial={parameter(field.name) || (field.initial ?? '')} />
      ))}
      <button class="primary">{button}</button>
    </form>
  );
}

/** Runs one asynchronous task at a time, and tracks its busy state and error. */
export function useWork(): {
  readonly isBusy: boolean;
  readonly error: string;
  readonly start: (work: () => Promise<unknown>) => void;
} {
  const [state, setState] = useState({ isBusy: false, error: '' });
  const run = async (work: () => Promise<unknown>): Promise<void> => {
    setState({ isBusy: true, error: '' });
    try {
      await work();
      setState({ isBusy: false, error: '' });
    } catch (error) {
      setState({ isBusy: false, error: messageOf(error) });
    }
  };
  return { ...state, start: (work) => void (state.isBusy || run(work)) };
}

interface ActionProps {
  readonly label: string;
  /** The confirmation message, which says what will happen, and to what. */
  readonly question: string;
  readonly fields?: readonly FieldProps[];
  readonly isDangerous?: boolean;
  readonly run: (values: FormValues) => Promise<unknown>;
  readonly children?: ComponentChildren;
}

/** A confirmation dialog for a change. If the change fails, it stays open and shows the error. */
export function Dialog({
  label,
  question,
  fields = [],
  isDangerous,
  run,
  children,
  onClose,
}: ActionProps & { onClose: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const { isBusy, error, start } = useWork();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = (values: FormValues): void =>
    start(async () => {
      const hash = location.hash;
      await run(values);
      dialog.current?.close();
      // Refresh only if the view is unchanged. A new view loads its own data, and the old view's data may no longer
      // exist.
      if (location.hash === hash) refresh();
    });
  return (
    <dialog ref={dialog} onClose={onClose} aria-label={label}>
      <form class="stack" onSubmit={onSubmit(submit)}>
        <h2>{label}</h2>
        <p>
          <Text of={question} max={400} />
        </p>
        {fields.map((field) => (
          <Field key={field.name} {...field} />
        ))}
        {children}
        <Notice text={error} />
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button class={isDangerous === true ? 'danger' : 'primary'} aria-disabled={isBusy}>
            {label}
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** A button that opens a `Dialog`. The dialog uses the props from the time of the click, even if newer data arrives. */
export function Action(props: ActionProps): VNode {
  const [dialogProps, setDialogProps] = useState<ActionProps>();
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => {
    const buttonElement = button.current;
    // A change often removes its own button. Keep the focus in the same card then.
    return () => {
      if (buttonElement === document.activeElement) {
        buttonElement?.closest('section')?.querySelector('h2')?.focus({ preventScroll: true });
      }
    };
  }, []);
  return (
    <>
      <button
        type="button"
        ref={button}
        aria-haspopup="dialog"
        title={toVisible(props.question)}
        onClick={() => setDialogProps(props)}
      >
        {props.label}
      </button>
      {dialogProps !== undefined && <Dialog {...dialogProps} onClose={() => setDialogProps(undefined)} />}
    </>
  );
}
