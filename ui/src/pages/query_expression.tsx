/* The expression field of the Query page. A plain textarea is shown until the editor has been
 * downloaded. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { createEditor } from "../editor";
import { ErrorMessage } from "../parts";
import { MetricsExplorer } from "./explorer";

export function Expression(props: {
  text: string;
  setText: (text: string) => void;
  run: (expr: string) => void;
}) {
  const { text, setText, run } = props;
  const host = useRef<HTMLDivElement>(null);
  const [editor, setEditor] = useState<ReturnType<typeof createEditor>>();
  const [exploring, setExploring] = useState(false);
  const [failure, setFailure] = useState("");
  const latest = useRef(props);
  latest.current = props;

  // A deferred effect could undo what has been typed since.
  useLayoutEffect(() => editor?.set(text), [text, editor]);
  useEffect(() => {
    let created: typeof editor,
      isUnmounted = false;
    void import("../editor").then((module) => {
      if (isUnmounted || !host.current) return;
      created = module.createEditor(host.current, latest.current.text, {
        run: (expr) => latest.current.run(expr),
        changed: (expr) => latest.current.setText(expr),
        completed: setFailure,
      });
      setEditor(created);
    });
    return () => {
      isUnmounted = true;
      created?.destroy();
    };
  }, []);

  /* A selector is run at once if it is the whole expression. */
  const insert = (selector: string) => {
    if (!text.trim()) run(selector);
    else if (editor) editor.insert(selector);
    else setText(`${text} ${selector}`);
  };
  return (
    <>
      <form
        class="expression"
        onSubmit={(e) => {
          e.preventDefault();
          run(text);
        }}
      >
        <div ref={host} class="editor" hidden={!editor} />
        {!editor && (
          <textarea
            aria-label="Expression"
            rows={1}
            value={text}
            onInput={(e) => setText(e.currentTarget.value)}
            onKeyDown={(e) => {
              if (e.key === "Enter" && !e.shiftKey) {
                e.preventDefault();
                run(text);
              }
            }}
          />
        )}
        <button type="button" onClick={() => setExploring(true)}>
          Metrics
        </button>
        <button class="primary">Run</button>
      </form>
      <ErrorMessage text={failure && `The suggestions are incomplete: ${failure}`} />
      {exploring && <MetricsExplorer insert={insert} close={() => setExploring(false)} />}
    </>
  );
}
