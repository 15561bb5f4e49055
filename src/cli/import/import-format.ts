/** A kind of file of another system that `scalebus import` reads. */
export interface ImportFormat {
  /** The value of `--as`. */
  readonly name: string;
  /** Says whether a file is of this kind, if nobody has said so. */
  recognizes(source: SourceFile): boolean;
  /** Throws `invalid-options` with the file and the line of a mistake. */
  convert(source: SourceFile, files: SourceFiles): Promise<Imported>;
}

/** A file with its absolute path. */
export interface SourceFile {
  readonly path: string;
  readonly text: string;
}

/** Reads the files that a source includes. Both methods reject with `invalid-options`. */
export interface SourceFiles {
  read(path: string): Promise<SourceFile>;
  /** The names in a folder. */
  list(folder: string): Promise<readonly string[]>;
}

/** A setting that the new files do not have. It never has the value, which may be a secret. */
export interface LeftOut {
  readonly file: string;
  readonly line: number;
  readonly option: string;
  readonly why: string;
}

/** The result of an import. */
export interface Imported {
  /** The YAML documents of each file, by its name. */
  readonly files: ReadonlyMap<string, readonly object[]>;
  readonly leftOut: readonly LeftOut[];
  /** What a person must know or do. */
  readonly notes: readonly string[];
}
