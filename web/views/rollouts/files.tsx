import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { FileInfo } from '../../../src/features/files/api.ts';
import type { RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { bytesToText, numberToText, sumOf, timeToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Card, NextStep, Notice, Show, Value } from '../../ui/basics.tsx';
import { Action, Dialog, Filter } from '../../ui/forms.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { toFileName, type UploadCalls, uploadFile, type UploadProgress } from './upload-file.ts';

interface FilesProps {
  readonly rollouts: readonly RolloutStatus[];
  readonly mayChange: boolean;
  /** Whether the user may start a rollout. */
  readonly mayStart: boolean;
}

const pageRows = 50;
const calls: UploadCalls = {
  begin: (input) => post('files/begin', input),
  write: (input) => post('files/write', input),
  finish: (input) => post('files/finish', input),
  abort: (input) => post('files/abort', input),
};

/**
 * The Files card of the Rollouts page, which lists, uploads and deletes the files that the cluster stores. A rollout,
 * which is a firmware update of many devices, needs its firmware as such a file.
 */
export function Files(props: FilesProps): VNode {
  const loaded = useApi(address('files'), 5000);
  const [isOpen, setOpen] = useState(false);
  const files = loaded.data ?? [];
  const upload = (
    <button aria-haspopup="dialog" onClick={() => setOpen(true)}>
      Upload a file
    </button>
  );
  const note = `${numberToText(files.length)} in all, ${bytesToText(sumOf(files, ({ size }) => size))}`;
  return (
    <Card title="Files" note={files.length === 0 ? undefined : note} tools={props.mayChange && upload}>
      <Show of={loaded}>
        {(all) =>
          all.length === 0 ? (
            <NextStep
              text="The cluster has no file yet. A rollout needs the firmware as a file."
              command={props.mayChange ? 'scalebus file put firmware.bin' : undefined}
            />
          ) : (
            <FileList {...props} files={all} />
          )
        }
      </Show>
      {isOpen && <Upload files={files} rollouts={props.rollouts} onClose={() => setOpen(false)} />}
    </Card>
  );
}

/** Returns a warning that names the unfinished rollouts of a file. They stall if the file is replaced or removed. */
function warnOfRollouts(rollouts: readonly RolloutStatus[], name: string): string {
  const unfinishedRollouts = rollouts.filter(
    ({ file, state }) => file === name && state !== 'done' && state !== 'cancelled',
  );
  return unfinishedRollouts.length === 0
    ? ''
    : ` These rollouts need it, and will wait: ${unfinishedRollouts.map((one) => one.name).join(', ')}.`;
}

function FileList({ files, rollouts, mayChange, mayStart }: FilesProps & { files: readonly FileInfo[] }): VNode {
  const remainingFiles = files.filter(({ name }) => name > parameter('after') && name.includes(parameter('search')));
  const rows = remainingFiles.slice(0, pageRows);
  return (
    <>
      {(files.length > pageRows || parameter('search') !== '') && (
        <Filter fields={[{ name: 'search', label: 'Name contains' }]} />
      )}
      <Table
        name="Files"
        rows={rows}
        keyOf={({ name }) => name}
        empty="No file has such a name."
        columns={[
          ['Name', ({ name }) => name],
          ['Size', ({ size }) => bytesToText(size), 'right'],
          ['Stored', ({ storedMs }) => timeToText(storedMs)],
          ['SHA-256', ({ sha256 }) => <Value of={sha256} isText />, 'wide'],
          (mayChange || mayStart) && [
            'Actions',
            ({ name }) => (
              <>
                {mayStart && (
                  <a class="button in-cell" href={linkTo('rollouts', { new: 1, file: name })}>
                    Roll out
                  </a>
                )}
                {mayChange && (
                  <Action
                    label="Delete"
                    isDangerous
                    question={`This deletes the file ${name}.${warnOfRollouts(rollouts, name)}`}
                    run={() => post('files/remove', { name })}
                  />
                )}
              </>
            ),
            'right',
          ],
        ]}
      />
      <Pages next={remainingFiles.length > pageRows ? rows.at(-1)?.name : undefined} />
    </>
  );
}

interface UploadProps {
  readonly files: readonly FileInfo[];
  readonly rollouts: readonly RolloutStatus[];
  readonly onClose: () => void;
}

function Upload({ files, rollouts, onClose }: UploadProps): VNode {
  const [file, setFile] = useState<File>();
  const [typedName, setTypedName] = useState<string>();
  const [progress, onProgress] = useState<UploadProgress>();
  const abortController = useMemo(() => new AbortController(), []);
  useEffect(() => () => abortController.abort(), []);
  const name = typedName ?? toFileName(file?.name ?? '');
  const isBusy = progress !== undefined;
  const send = async (expectedSha256: string): Promise<void> => {
    if (file === undefined) return;
    await uploadFile(calls, {
      name: name.trim(),
      file,
      expectedSha256,
      signal: abortController.signal,
      onProgress,
    }).finally(() => onProgress(undefined));
  };
  return (
    <Dialog
      label="Upload"
      question="The cluster checks the SHA-256 before it keeps the file. If an upload fails, upload the file again: it resumes where it stopped."
      run={({ sha256 = '' }) => send(sha256.trim())}
      onClose={onClose}
    >
      <label class="field">
        File
        <input
          type="file"
          required
          disabled={isBusy}
          onChange={({ currentTarget }) => setFile(currentTarget.files?.[0])}
        />
      </label>
      <label class="field">
        Name in the cluster
        <input
          value={name}
          required
          readOnly={isBusy}
          spellcheck={false}
          onInput={({ currentTarget }) => setTypedName(currentTarget.value)}
        />
      </label>
      <label class="field">
        Expected SHA-256 (optional)
        <input name="sha256" readOnly={isBusy} autocomplete="off" spellcheck={false} />
      </label>
      <Notice
        tone="warn"
        text={
          files.some((one) => one.name === name.trim())
            ? `This replaces the file ${name}.${warnOfRollouts(rollouts, name.trim())}`
            : ''
        }
      />
      {progress !== undefined && (
        <label class="field">
          {progress.step}: {bytesToText(progress.bytes)} of {bytesToText(file?.size)}
          <progress value={progress.bytes} max={file?.size} />
        </label>
      )}
    </Dialog>
  );
}
