import { useMutation } from '@tanstack/react-query';
import { Upload } from 'lucide-react';
import { type ReactElement, useRef } from 'react';
import { countText, sizeText } from '../../text/format.ts';
import { Button } from '../../ui/button.tsx';

interface UploadProps {
  readonly bytesMax: bigint;
  /** `contentType` is empty if the browser doesn't recognize the file's extension. */
  onRead(data: Uint8Array, contentType: string): void;
}

export function UploadButton({ bytesMax, onRead }: UploadProps): ReactElement {
  const input = useRef<HTMLInputElement>(null);
  const reading = useMutation({
    async mutationFn(file: File) {
      if (file.size > bytesMax) {
        throw new Error(
          `${file.name} has ${countText(file.size)} bytes, but a value can be at most ${sizeText(bytesMax)}.`,
        );
      }
      return new Uint8Array(await file.arrayBuffer());
    },
    onSuccess: (data, file) => onRead(data, file.type),
  });
  return (
    <div className="row">
      <Button small icon={Upload} disabled={reading.isPending} onClick={() => input.current?.click()}>
        Upload a file
      </Button>
      <input
        ref={input}
        type="file"
        hidden
        onChange={({ target }) => {
          const file = target.files?.[0];
          if (file !== undefined) reading.mutate(file);
          // Otherwise, choosing the same file again would not count as a change.
          target.value = '';
        }}
      />
      {reading.isError && (
        <span role="alert" className="data-problem">
          {reading.error.message}
        </span>
      )}
    </div>
  );
}
