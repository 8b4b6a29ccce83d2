/**
 * Layout components: sections, statistics, tags, and tables that become lists on narrow screens.
 */
import type { ComponentChildren, VNode } from 'preact';
import { clock } from '../text/format.ts';
import type { RequestState } from './hooks.ts';

interface SectionProps {
  readonly title: ComponentChildren;
  /** Controls shown next to the title. */
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Section({ title, actions, children }: SectionProps): VNode {
  return (
    <section>
      <header>
        <h2>{title}</h2>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </section>
  );
}

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ComponentChildren;
  /** Right-aligns the column. */
  readonly isNumber?: boolean;
}

interface TableProps<Row> {
  /** The table's name for screen readers. */
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row, index: number) => string;
  /** Shown in place of a table without rows. */
  readonly empty?: ComponentChildren;
}

export function Table<Row>({ label, columns, rows, keyOf, empty }: TableProps<Row>): VNode {
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {columns.map(({ title, isNumber }) => (
            <th key={title} scope="col" class={isNumber ? 'number' : ''}>
              {title}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, i) => (
          <tr key={keyOf(row, i)}>
            {columns.map(({ title, cell, isNumber }) => (
              <td key={title} data-title={title} class={isNumber ? 'number' : ''}>
                <div>{cell(row)}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

interface StatProps {
  readonly label: string;
  readonly value: ComponentChildren;
}

/** One labeled statistic. Group them in a `<dl class="stats">`. */
export function Stat({ label, value }: StatProps): VNode {
  return (
    <div>
      <dt>{label}</dt>
      <dd>{value}</dd>
    </div>
  );
}

const signs = { good: '✓', warning: '!', error: '✕', plain: '' } as const;

export type TagKind = keyof typeof signs;

interface TagProps {
  readonly kind?: TagKind;
  readonly children: ComponentChildren;
}

/** A status badge. It has a symbol so that it does not rely on color alone. */
export function Tag({ kind = 'plain', children }: TagProps): VNode {
  return (
    <span class={`tag ${kind}`}>
      {signs[kind] !== '' && <span aria-hidden="true">{signs[kind]} </span>}
      {children}
    </span>
  );
}

/** Renders the result of a request, or its loading or error state. A stale result stays, marked with its time. */
export function Loaded<T>({
  of,
  children,
}: {
  readonly of: RequestState<T>;
  readonly children: (value: T) => ComponentChildren;
}): ComponentChildren {
  const { value, readAt, error, reload } = of;
  return (
    <>
      {error !== undefined && (
        <p class="failure" role="alert">
          Loading failed: {error.message}. {readAt !== undefined && `The data below is from ${clock(readAt)}. `}
          <button type="button" onClick={reload}>
            Try again
          </button>
        </p>
      )}
      {value === undefined ? error === undefined && <p class="empty">Loading…</p> : children(value)}
    </>
  );
}
