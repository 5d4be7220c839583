//! What scripts and indexes promise, told by example.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use playbook::{Backend, Caller, Entry, Filled, Kind, Question, Script, read, whole};
use template::{Error, Host, Nowhere, Value, Wish, Zone};

/// Files by their URLs, and metadata by its paths.
struct Files(BTreeMap<String, String>, Mutex<BTreeMap<String, Value>>);

impl Host for Files {
    fn fetch(&self, url: &str, _: &[(String, String)]) -> Result<String, String> {
        self.0.get(url).cloned().ok_or_else(|| format!("{url}: it is not allowed"))
    }

    fn now(&self) -> std::time::Duration {
        Nowhere.now()
    }

    fn zone(&self, name: &str, at: i64) -> Option<Zone> {
        Nowhere.zone(name, at)
    }

    fn env(&self, _: &str) -> Option<String> {
        None
    }

    fn random(&self, buffer: &mut [u8]) {
        Nowhere.random(buffer);
    }

    fn metadata(&self, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String> {
        let mut values = self.1.lock().unwrap();
        if let Wish::Write(value) = wish {
            values.insert(path.to_owned(), value.clone());
        }
        Ok(values.get(path).cloned())
    }

    fn variable(&self, _: &str) -> Option<Value> {
        None
    }
}

/// Answers by question, and notes what was asked.
#[derive(Default)]
struct Person {
    answers: BTreeMap<&'static str, &'static str>,
    asked: Mutex<Vec<Question>>,
    is_dry: bool,
}

impl Caller for Person {
    fn only_looks(&self) -> bool {
        self.is_dry
    }

    fn ask(&self, question: &Question) -> Result<Value, String> {
        self.asked.lock().unwrap().push(question.clone());
        question.read(self.answers.get(question.text.as_str()).copied().unwrap_or_default())
    }

    fn env(&self, name: &str) -> Result<String, String> {
        if name == "HOME" { Ok("/home/ann".to_owned()) } else { Err(format!("`{name}` may not be seen")) }
    }
}

const URL: &str = "file:///book/start.ikt";

fn files(files: &[(&str, &str)]) -> Files {
    Files(
        files.iter().map(|(name, text)| (format!("file:///book/{name}"), (*text).to_owned())).collect(),
        Mutex::default(),
    )
}

fn script(text: &str) -> Result<Script, Error> {
    match read(URL, &files(&[("start.ikt", text), ("part.ikt", "{{ flag `part` `int` `Of a part` 7 }}")]))? {
        Entry::Script(script) => Ok(*script),
        Entry::Index(_) => panic!("{text} is a script"),
    }
}

fn filled(text: &str, given: &[(&str, &str)], person: &Arc<Person>) -> Result<Filled, Error> {
    let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let caller: Arc<dyn Caller> = Arc::clone(person) as _;
    let part = ("part.ikt", "{{ flag `part` `int` `Of a part` 7 }}");
    script(text)?.fill(given, caller, &files(&[part]))
}

fn person(answers: &[(&'static str, &'static str)]) -> Arc<Person> {
    Arc::new(Person { answers: answers.iter().copied().collect(), ..Person::default() })
}

#[test]
fn a_value_is_given_or_asked_for_or_the_default() {
    let name = "{{ flag `name` `string` `Whom` | prompt `Who?` `string` `Eve` }}";
    let size = "{{ flag `size` `int` `How many` 3 | prompt `Size?` `int` }}";
    let on = "{{ $b := flag `on` `bool` `Whether` | prompt `On?` `bool` `no` }}{{ if $b }}on{{ else }}off{{ end }}";
    let zone = "{{ $b := flag `gcp` `bool` `Whether` false }}{{ flag `zone` `string` `Where` | cond $b | prompt `Zone?` `string` `a` }}.";
    for (text, given, answers, expected, asked) in [
        (name, &[("name", "Ann")][..], &[][..], "Ann", 0),
        (name, &[], &[("Who?", "Bob")], "Bob", 1),
        (name, &[], &[], "Eve", 1),
        (name, &[("name", "")], &[], "Eve", 1),
        (size, &[], &[], "3", 0),
        (size, &[("size", "0")], &[], "0", 0),
        (on, &[("on", "yes")], &[], "on", 0),
        (on, &[("on", "false")], &[], "off", 0),
        (on, &[], &[("On?", "y")], "on", 1),
        (zone, &[], &[], ".", 0),
        (zone, &[("zone", "b")], &[], "b.", 0),
        (zone, &[("gcp", "true")], &[], "a.", 1),
        // Not piped: a default, and not an answer.
        ("{{ prompt `Sure?` `bool` `no` }}", &[], &[("Sure?", "yes")], "true", 1),
        ("{{ prompt `Sure?` `bool` `no` nil }}", &[], &[], "false", 1),
        ("{{ range listflag `n` `string` `Names` `a,b` }}<{{ . }}>{{ end }}", &[], &[], "<a><b>", 0),
        ("{{ range listflag `n` `string` `Names` }}<{{ . }}>{{ end }}", &[("n", "c, d,")], &[], "<c><d>", 0),
        (
            "{{ listparam `n` `string` `Names` | listprompt `Names?` `string` | join `+` }}",
            &[],
            &[("Names?", "a,b")],
            "a+b",
            1,
        ),
        ("{{ source `part.ikt` }}", &[("part", "8")], &[], "8", 0),
        ("{{ env `HOME` }}{{ depend `net/ID` }}", &[], &[], "/home/ann\"@depend('net/ID')@\"", 0),
        (
            "{{ flag `t` `duration` `How long` `90s` }} {{ flag `a` `ip` `Where` `::1` }}",
            &[],
            &[],
            "90s ::1",
            0,
        ),
    ] {
        let person = person(answers);
        let filled = filled(&format!("{text}{{{{/* =% sh %= */}}}}"), given, &person);
        assert_eq!(filled.map(|it| it.text), Ok(expected.to_owned()), "{text} {given:?}");
        assert_eq!(person.asked.lock().unwrap().len(), asked, "{text} {given:?}");
    }
}

#[test]
fn what_a_script_takes_is_known_before_it_runs() {
    let text = "{{/* =% sh %= */}}\n{{/* Starts\n a cluster. */}}{{/* more */}}\
        {{ if false }}{{ flag `zone` `string` `GCP zone` | cond true | prompt `Zone?` `string` `a` }}{{ end }}\
        {{ flag `size` `int` `How many` (add 1 2) }}{{ prompt `Sure?` `bool` }}{{ source `part.ikt` }}\
        {{ flag `key` `password` `A key` `k` }}{{ flag `size` `int` `Again` }}";
    let script = script(text).unwrap();
    let told: Vec<String> = script
        .flags
        .iter()
        .map(|it| {
            format!("{} {} {:?} {} {:?}", it.name, it.kind.name(), it.default, it.has_default, it.question)
        })
        .collect();
    let expected = [
        r#"zone string Some("a") false Some("Zone?")"#,
        "size int None true None",
        r#"part int Some("7") true None"#,
        "key password None true None",
    ];
    assert_eq!(told, expected);
    assert_eq!(
        (script.about.as_str(), script.questions.as_slice()),
        ("Starts a cluster.", &["Sure?".to_owned()][..])
    );
    assert!(!script.commits);
}

#[test]
fn what_is_wrong_with_a_script_is_told_with_its_place() {
    for (text, expected) in [
        (
            "=% sh %=\n {{ flag `a` `strng` `A` }}",
            "start.ikt:2:5: flag: unknown type `strng`; use one of string, int, float, bool, ip, duration, \
             password",
        ),
        (
            "=% sh %={{ flag (env `HOME`) `string` `A` }}",
            "start.ikt:1:12: flag: the option name must be a string literal",
        ),
        (
            "=% sh %={{ flag `-a` `string` `A` }}",
            "start.ikt:1:12: flag: `-a` is not a valid option name: use letters, digits and any of - _ . /, starting with a letter or digit; `help` is reserved",
        ),
        (
            "=% sh %={{ flag `a` `int` `A` `x` }}",
            "start.ikt:1:12: flag: invalid default: `x` is not a whole number",
        ),
        (
            "=% sh %={{ flag `a` `int` `A` }}{{ flag `a` `bool` `A` }}",
            "start.ikt:1:36: flag: option `a` is already declared with type int; use the same type, or another name",
        ),
        (
            "=% sh %={{ flag `a` `int` `A` | cond true }}",
            "start.ikt:1:33: cond: must be followed by `prompt`; write `flag ... | cond $condition | prompt ...`",
        ),
        ("\n=% she %=", "start.ikt:2:4: unknown function `she`; did you mean `sh`?"),
    ] {
        let error = script(text).unwrap_err().to_string();
        assert_eq!(error.strip_prefix("file:///book/"), Some(expected), "{text}");
    }
}

#[test]
fn a_script_that_cannot_be_filled_in_says_what_it_lacks() {
    for (text, expected) in [
        (
            "=% sh %=\nrm -r {{ flag `size` `int` `S` }}/{{ var `dir` }}",
            "line 2 of the rendered script contains `<no value>`; provide a value for --size, the variable `dir`",
        ),
        ("{{ env `KEY` }}=% sh %=", "env: `KEY` may not be seen"),
        (
            "{{ include `../secret` }}=% sh %=",
            "include: cannot read file:///secret: file:///secret: it is not allowed",
        ),
        (
            "=% if false %==% sh %==% end %=",
            "the script ran no directive; add one, such as `{{/* =% sh %= */}}`",
        ),
        ("=% sh %==% print %=", "the script ran more than one directive; keep only one `=% ... %=`"),
        (
            "=% ssh %=",
            "ssh: this directive is not supported; use the `sh` directive and run `ssh` in the script",
        ),
        ("{{ prompt `N?` `int` }}=% sh %=", "prompt: `` is not a whole number"),
        // What was typed as a password is in no error.
        (
            "{{ prompt `P?` `password` | var `p` }}{{ include (print `x` (var `p`)) }}=% sh %=",
            "include: cannot read file:///book/x********: file:///book/x********: it is not allowed",
        ),
    ] {
        let error = filled(text, &[], &person(&[("P?", "hunter2")])).unwrap_err();
        let remedy = if error.remedy.is_empty() { String::new() } else { format!("; {}", error.remedy) };
        assert_eq!(format!("{}{remedy}", error.why), expected, "{text}");
    }
}

#[test]
fn a_script_says_what_is_done_with_its_text() {
    let http = "{{ `PUT` | var `m` }}{{/* =% http (lower (var `m`)) `http://a` `A=b=c` %= */}}";
    let http_expected = Backend::Http {
        method: "PUT".into(),
        url: "http://a".into(),
        headers: vec![("A".into(), "b=c".into())],
    };
    let provision = "{{/* =% instanceProvision (flag `plugin` `string` `P` `simulator/compute`) %= */}}";
    for (text, expected) in [
        ("{{/* =% sh %= */}}", Backend::Shell),
        ("{{/* =% print `a` %= */}}", Backend::Print { before: "a".into() }),
        (http, http_expected),
        (provision, Backend::Provision { plugin: "simulator/compute".into() }),
        ("# =% managerCommit %=", Backend::Commit),
        (
            "{{ var `dry` true }}=% if var `dry` %==% print %==% else %==% sh %==% end %=",
            Backend::Print { before: "".into() },
        ),
    ] {
        assert_eq!(filled(text, &[], &person(&[])).map(|it| it.backend), Ok(expected), "{text}");
    }
    assert_eq!(script(provision).unwrap().flags[0].name, "plugin");
    assert!(script("=% groupCommit %=").unwrap().commits);
}

#[test]
fn a_password_is_in_the_text_and_is_not_shown() {
    let text = "{{ $p := flag `key` `password` `A key` | prompt `Key?` `password` }}login {{ $p }}\
        {{ file `a/key` $p }}{{ `public` | file `b` }}{{ echo $p }}=% sh %=";
    for given in [&[("key", "s3\"cret")][..], &[]] {
        let filled = filled(text, given, &person(&[("Key?", "s3\"cret")])).unwrap();
        assert!(filled.text.starts_with("login s3\"cret"), "it is there for the shell");
        assert!(filled.shown(&filled.text).starts_with("login ********"));
        assert_eq!(filled.shown(r#"{"k":"s3\"cret"}"#), r#"{"k":"********"}"#);
        assert_eq!(filled.said, ["********"]);
        let files: Vec<_> = filled.files.iter().map(|it| (it.path.as_str(), it.is_secret)).collect();
        assert_eq!(files, [("a/key", true), ("b", false)]);
    }
}

#[test]
fn an_index_leads_to_scripts_and_other_indexes() {
    let book = files(&[
        ("index.yml", "start: start.ikt\nvm: vm\nagain: ./start.ikt\n"),
        ("vm/playbook.yml", "{\"make\": \"make.sh\"}"),
        ("vm/make.sh", "=% sh %={{ fetch `../key.pub` }}{{ include (env `HOME`) }}"),
        ("key.pub", "{{ as it is"),
        ("start.ikt", "=% sh %="),
        ("unused.ikt", "=% sh %="),
        ("loop/index.yml", "a: index.yml"),
        ("bad.yml", "a: [1]"),
    ]);
    let whole_book = whole("file:///book", &book).unwrap();
    assert_eq!(whole_book.url, "file:///book/index.yml");
    let names: Vec<String> = whole_book.scripts.iter().map(|(path, _)| path.join(" ")).collect();
    assert_eq!(names, ["again", "start", "vm make"]);
    let texts: Vec<&str> = whole_book.texts.keys().map(|url| &url["file:///book/".len()..]).collect();
    assert_eq!(texts, ["index.yml", "key.pub", "start.ikt", "vm/make.sh", "vm/playbook.yml"]);
    for (url, why) in [
        ("file:///book/loop", "the playbook has more than 1000 scripts and indexes"),
        ("file:///book/bad.yml", "the file is neither a script nor an index: the value of `a` is not a path"),
        ("file:///book/none", "cannot read the file: it is not allowed"),
    ] {
        assert_eq!(whole(url, &book).unwrap_err().why, why);
    }
}

#[test]
fn a_broken_entry_is_reported_and_the_other_scripts_are_usable() {
    let book = files(&[
        ("index.yml", "bad: bad.ikt\ngone: gone.ikt\ngood: good.ikt\n"),
        ("only.yml", "bad: bad.ikt\n"),
        ("bad.ikt", "=% sh %={{ k }}"),
        ("good.ikt", "=% sh %="),
    ]);
    let found = whole("file:///book", &book).unwrap();
    assert_eq!(found.scripts.iter().map(|(path, _)| path.join(" ")).collect::<Vec<_>>(), ["good"]);
    let broken: Vec<_> = found.broken.iter().map(|it| (it.path.join(" "), it.is_unreadable)).collect();
    assert_eq!(broken, [("bad".to_owned(), false), ("gone".to_owned(), true)]);
    assert!(found.texts.contains_key("file:///book/bad.ikt"));
    assert_eq!(whole("file:///book/only.yml", &book).unwrap_err().url, "file:///book/bad.ikt");
}

#[test]
fn only_a_real_run_of_a_script_writes_metadata() {
    let script =
        script("{{ metadata `vars/a` `new` }}{{ metadata `vars/a` `1s` `1m` }}{{/* =% print %= */}}")
            .unwrap();
    for is_dry in [true, false] {
        let host = files(&[]);
        let filled =
            script.fill(BTreeMap::new(), Arc::new(Person { is_dry, ..Person::default() }), &host).unwrap();
        assert_eq!(filled.text, "new");
        assert_eq!(filled.metadata_writes, Vec::from_iter(is_dry.then_some("vars/a")));
        assert_eq!(host.1.lock().unwrap().is_empty(), is_dry);
    }
    let host = files(&[("index.yml", "{{ metadata `vars/a` 1 }}a: b")]);
    assert!(whole("file:///book", &host).unwrap_err().why.contains("indexes cannot"));
    assert!(host.1.lock().unwrap().is_empty());
}

#[test]
fn a_value_is_read_as_it_is_typed() {
    for (kind, text, value) in [
        (Kind::Bool, "YES", Some(Value::Bool(true))),
        (Kind::Bool, "nope", Some(Value::Bool(false))),
        (Kind::Bool, "maybe", None),
        (Kind::Int, " 7 ", Some(Value::Int(7))),
        (Kind::Int, "7.5", None),
        (Kind::Float, "7.5", Some(Value::Float(7.5))),
        (Kind::Float, "inf", None),
        (Kind::Ip, "10.0.0.1", Some("10.0.0.1".into())),
        (Kind::Ip, "10.0.0.256", None),
        (Kind::Duration, "1h30m", Some("1h30m".into())),
        (Kind::Duration, "soon", None),
        (Kind::Password, " p ", Some(" p ".into())),
    ] {
        assert_eq!(kind.read(text).ok(), value, "{text}");
    }
}
