"""A browser that can be used by keyboard alone: a control is reached with Tab, and never focused by a script."""
import json

from harness.browser import Browser
from harness.node import until

BACKSPACE, TAB, ENTER, SHIFT, CONTROL, HOME, DOWN = "\ue003", "\ue004", "\ue007", "\ue008", "\ue009", "\ue011", "\ue015"
#: How many presses of Tab lead to `target`. It is an estimate, which only saves round trips.
DISTANCE = """
const stops = [...document.querySelectorAll('a[href], button, input, select, textarea, summary, [tabindex]')]
    .filter(e => e.checkVisibility());
if (!stops.includes(target)) throw new Error('no such element among the tab stops');
const from = stops.indexOf(document.activeElement);
return from < 0 ? 1 : stops.indexOf(target) - from;
"""


class KeyboardBrowser(Browser):
    has_mouse = True

    def keys(self, keys: str, held: str = "") -> None:
        presses = [(kind, key) for key in keys for kind in ["keyDown", "keyUp"]]
        if held:
            presses = [("keyDown", held), *presses, ("keyUp", held)]
        actions = [{"type": kind, "value": key} for kind, key in presses]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def tab_to(self, selector: str) -> None:
        find = f"const found = document.querySelector({json.dumps(selector)}), target = found?.closest('select') ?? found;"
        for _ in range(20):
            distance = self.on(selector, lambda _: self.run(find + DISTANCE))
            if distance == 0:
                break
            self.keys(TAB * abs(distance), held=SHIFT if distance < 0 else "")
        else:
            raise RuntimeError(f"Tab does not reach {selector}")

        if self.run("return getComputedStyle(document.activeElement).outlineStyle") == "none":
            raise RuntimeError(f"the focus on {selector} is not visible")

    def press(self, selector: str) -> None:
        self.tab_to(selector)
        kind, index = self.run(f"const e = document.querySelector({json.dumps(selector)}); return [e.type, e.index]")
        if index is not None:
            self.keys(HOME + DOWN * index)
        else:
            self.keys(" " if kind == "checkbox" else ENTER)

    def click(self, selector: str) -> None:
        if self.has_mouse:
            super().click(selector)
        else:
            self.press(selector)

    def follow(self, selector: str) -> None:
        if self.has_mouse:
            super().follow(selector)
            return

        self.tab_to(selector)
        self.run("window.isLeft = true")
        self.keys(ENTER)
        until(lambda: self.run("return !window.isLeft && document.readyState == 'complete'"), 30,
              f"the page behind {selector}", pause=0.02)

    def fill(self, selector: str, text: str) -> None:
        if self.has_mouse:
            super().fill(selector, text)
        elif self.run(f"return document.querySelector({json.dumps(selector)}).tagName") == "SELECT":
            self.press(f"{selector} option[value='{text}']")
        else:
            self.tab_to(selector)
            self.keys("a", held=CONTROL)
            self.keys(BACKSPACE)
            self.devtools("Input.insertText", text=text)
