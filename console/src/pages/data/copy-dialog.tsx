import { Check, Copy } from 'lucide-react';
import { type ReactElement, useRef, useState } from 'react';
import { useConnection } from '../../api/connection.ts';
import { useTopology } from '../../api/queries.ts';
import { Button, Segments } from '../../ui/button.tsx';
import { Dialog } from '../../ui/dialog.tsx';
import { Loaded, Notice } from '../../ui/states.tsx';
import { snippet, type Tool, tools } from './snippets.ts';
import { mergedOf, type Target } from './writes.ts';

interface CopyDialogProps {
  readonly target: Target;
  onClose(): void;
}

export function CopyDialog({ target: { address, seen }, onClose }: CopyDialogProps): ReactElement {
  const [tool, setTool] = useState<Tool>('curl');
  const connection = useConnection();
  const isLibrary = tools.indexOf(tool) > tools.indexOf('CLI');
  return (
    <Dialog title="Copy as a command or code" wide onClose={onClose}>
      <Segments<Tool> label="Tool" options={tools} value={tool} onChange={setTool} />
      <Loaded query={useTopology()}>
        {() => {
          if (connection === undefined) return undefined;
          const { endpoint, needsToken } = connection;
          const text = snippet(tool, address, connection, mergedOf(seen));
          return (
            <Snippet key={tool} text={text} onClose={onClose}>
              {`This ${isLibrary ? 'program' : 'command'} prints the value.`}
              {isLibrary ? ` Set KINDRED_ENDPOINT to a node's address, such as ${endpoint}.` : ''}
              {needsToken ? ' Set KINDRED_TOKEN to your access token.' : ''}
            </Snippet>
          );
        }}
      </Loaded>
    </Dialog>
  );
}

interface SnippetProps {
  readonly text: string | undefined;
  readonly children: readonly string[];
  onClose(): void;
}

function Snippet({ text, children, onClose }: SnippetProps): ReactElement {
  const element = useRef<HTMLPreElement>(null);
  const [result, setResult] = useState<'copied' | 'selected'>();
  async function copy(): Promise<void> {
    try {
      await navigator.clipboard.writeText(text ?? '');
      setResult('copied');
    } catch {
      // Browsers offer the clipboard only on HTTPS and localhost, and users can deny access to it.
      getSelection()?.selectAllChildren(element.current as HTMLElement);
      setResult('selected');
    }
  }
  return (
    <>
      {text === undefined ? (
        <Notice tone="neutral">
          The name of this key's group is not printable text. Use curl, grpcurl or the CLI to read the key.
        </Notice>
      ) : (
        <>
          <pre ref={element} className="data-snippet">
            {text}
          </pre>
          <p className="muted">{children}</p>
        </>
      )}
      {result === 'selected' && (
        <Notice tone="neutral">
          The browser doesn't let this page use the clipboard. The text is selected, so you can copy it
          yourself.
        </Notice>
      )}
      <div className="row dialog-actions">
        <Button onClick={onClose}>Close</Button>
        <Button
          variant="primary"
          icon={result === 'copied' ? Check : Copy}
          disabled={text === undefined}
          onClick={copy}
        >
          {result === 'copied' ? 'Copied' : 'Copy'}
        </Button>
      </div>
    </>
  );
}
