"""The results of one class in a file, from which an interrupted run resumes."""

from pathlib import Path

from .lists import Result, TestClass


class Journal:
    """A line for each result. The first line is the method regex, and END closes the class."""

    def __init__(self, directory: Path, test: TestClass) -> None:
        self.path, self.test = directory / f"{test.name}.tsv", test
        lines = self.path.read_text().splitlines() if self.path.exists() else []
        lines = lines[1:] if lines[:1] == [test.methods] else []
        self.is_complete = lines[-1:] == ["END"]
        self.results = [Result.parse(line) for line in lines if line != "END"]
        if self.results and not self.is_complete:
            # The last method may have more invocations, whose numbers need it to run whole.
            last = self.results[-1].method
            self.results = [result for result in self.results if result.method != last]

    def remainder(self) -> TestClass:
        done = "|".join(sorted({result.method for result in self.results}))
        return self.test._replace(methods=f"(?!(?:{done})$)(?:{self.test.methods})")

    def add(self, result: Result) -> None:
        self.results.append(result)
        self.save()

    def finish(self) -> None:
        self.is_complete = True
        self.save()

    def save(self) -> None:
        lines = [self.test.methods, *("\t".join(map(str, result)) for result in self.results)]
        draft = self.path.with_suffix(".new")
        draft.write_text("\n".join(lines + ["END"] * self.is_complete) + "\n")
        draft.replace(self.path)
