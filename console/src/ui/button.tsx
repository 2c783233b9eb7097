import type { LucideIcon } from 'lucide-react';
import type { ComponentProps, ReactElement } from 'react';

interface ButtonProps extends ComponentProps<'button'> {
  readonly variant?: 'primary' | 'danger' | 'quiet';
  readonly small?: boolean;
  readonly icon?: LucideIcon;
}

/** It ignores the second click of a double click, which would repeat the action or run the one that has taken its place. */
export function Button(props: ButtonProps): ReactElement {
  const { variant, small = false, icon: Icon, children, onClick, ...rest } = props;
  return (
    <button
      type="button"
      className={`button ${variant ?? ''} ${small ? 'small' : ''}`}
      onClick={(event) => (event.detail > 1 ? event.preventDefault() : onClick?.(event))}
      {...rest}
    >
      {Icon !== undefined && <Icon aria-hidden size={small ? 14 : 16} />}
      {children}
    </button>
  );
}

interface IconButtonProps extends ComponentProps<'button'> {
  readonly icon: LucideIcon;
  readonly label: string;
}

export function IconButton({ icon: Icon, label, ...rest }: IconButtonProps): ReactElement {
  return (
    <button type="button" className="button quiet icon" aria-label={label} title={label} {...rest}>
      <Icon aria-hidden size={17} />
    </button>
  );
}

interface SegmentsProps<Option extends string> {
  readonly label: string;
  readonly options: readonly Option[];
  readonly value: Option;
  onChange(value: Option): void;
}

/** A row of buttons of which exactly one is pressed. */
export function Segments<Option extends string>({
  label,
  options,
  value,
  onChange,
}: SegmentsProps<Option>): ReactElement {
  return (
    <fieldset className="segments" aria-label={label}>
      {options.map((option) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {option}
        </button>
      ))}
    </fieldset>
  );
}
