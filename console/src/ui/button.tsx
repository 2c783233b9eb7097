import type { LucideIcon } from 'lucide-react';
import type { ComponentProps, ReactElement } from 'react';

interface ButtonProps extends ComponentProps<'button'> {
  readonly variant?: 'primary' | 'danger' | 'quiet';
  readonly small?: boolean;
  readonly icon?: LucideIcon;
}

export function Button({ variant, small = false, icon: Icon, children, ...rest }: ButtonProps): ReactElement {
  return (
    <button type="button" className={`button ${variant ?? ''} ${small ? 'small' : ''}`} {...rest}>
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
