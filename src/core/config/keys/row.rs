//! What a row of the table may say of a key, and the macro that reads the rows of one subject. Uses
//! nothing.

/// The type of a value (`ConfigDef.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean,
    /// Text without spaces at its ends.
    String,
    /// 32 bits.
    Int,
    /// 16 bits.
    Short,
    /// 64 bits.
    Long,
    /// A double.
    Double,
    /// Texts separated by commas.
    List,
    /// The name of a Java class.
    Class,
    /// Text that is never shown.
    Password,
}

impl Kind {
    /// The number of `DescribeConfigsResponse.ConfigType`.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Kafka's name of the type, as its messages use it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// What a value must keep beyond its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule {
    /// Nothing.
    Any,
    /// At least this.
    Min(i64),
    /// Within both, or the third, which stands for "default".
    Range(i64, i64, Option<i64>),
    /// From 0 to 1.
    Fraction,
    /// One of these.
    OneOf(&'static [&'static str]),
    /// One of these (lower case), written in any case.
    OneOfAnyCase(&'static [&'static str]),
    /// A list of these, none twice.
    EachOf(&'static [&'static str]),
    /// A list without an entry twice or empty.
    Distinct,
    /// `*`, or `partition:broker` pairs.
    Throttled,
}

/// What the number of a server's key must keep beside the numbers of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Constraint {
    /// Not more than that key's.
    AtMost(&'static str),
    /// Less than that key's.
    Below(&'static str),
    /// Not less than that key's.
    AtLeast(&'static str),
    /// Within its own [`Key::bounds`].
    Bounds,
}

/// What kind of text a value is, as far as slips of typing go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A number, an address, a word of a list.
    Plain,
    /// One directory or file.
    Path,
    /// Several, separated by commas.
    Paths,
    /// A name that a person chose.
    Name,
    /// A pattern or anything else that counts as it stands.
    Literal,
}

/// On which nodes a key has a meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Brokers.
    Broker,
    /// Controllers.
    Controller,
    /// Every node.
    Node,
}

/// How a server's key may change while the cluster runs (`DynamicBrokerConfig`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Only with a restart.
    ReadOnly,
    /// For one broker at a time.
    PerBroker,
    /// For one broker or for all.
    ClusterWide,
    /// As `ClusterWide`, to at least half and at most twice the size (`DynamicThreadPool`).
    Pool,
    /// As `ClusterWide`, for one listener too, and never to 0: it would lock everybody out
    /// (`ListenerConnectionQuota`).
    ListenerLimit,
}

impl Mode {
    /// Whether it may change for all brokers at once.
    #[must_use]
    pub(crate) const fn is_for_all(self) -> bool {
        !matches!(self, Self::ReadOnly | Self::PerBroker)
    }
}

/// All there is to say about one key.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// The key's name.
    pub name: &'static str,
    /// What it does, and where Kafka differs.
    pub doc: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The value when none is given; `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// What the value must keep.
    pub rule: Rule,
    /// What it must keep beside others.
    pub beside: &'static [Constraint],
    /// What kind of text it is.
    pub shape: Shape,
    /// Whether a node does not start without it.
    pub required: bool,
    /// Where it has a meaning.
    pub scope: Scope,
    /// How it changes.
    pub(super) mode: Mode,
    /// Whether it may stand after a listener's and a mechanism's name
    /// (`listener.name.<listener>.<mechanism>.<key>`).
    pub per_mechanism: bool,
    /// All names of the setting, in several units, the strongest first; this one alone for most.
    pub synonyms: &'static [&'static str],
    /// Of a key of topics or groups: the server's key that counts where they do not say.
    pub broker_key: Option<&'static str>,
    /// Why no part of this build goes by it: it is checked and shown, and changes nothing. Take
    /// this away when the part is built; where `mode` lets the key change, `node/dynamic_test` then
    /// must observe its effect.
    pub unused: Option<&'static str>,
    /// Why a node does not start with another value than the default.
    pub refused: Option<&'static str>,
    /// Whether it is hidden from DescribeConfigs and the documentation.
    pub internal: bool,
    /// Whether DescribeConfigs shows it only where it is set, as Kafka does. It is documented.
    pub unlisted: bool,
}

macro_rules! constructors {
    ($($fn:ident $kind:ident,)*) => { impl Key { $(
        pub(super) const fn $fn(
            name: &'static [&'static str; 1],
            default: &[&'static str],
            doc: &'static str,
        ) -> Self {
            Self::new(name, Kind::$kind, default, doc)
        }
    )* } };
}

constructors! {
    boolean Boolean,
    string String,
    int Int,
    short Short,
    long Long,
    double Double,
    list List,
    class Class,
    password Password,
}

macro_rules! setters {
    ($($fn:ident($($arg:ident: $type:ty),*) $field:ident = $value:expr;)*) => {
        /// What a row may say, besides type and default; each sets the field of its line.
        impl Key { $(
            pub(super) const fn $fn(mut self $(, $arg: $type)*) -> Self {
                self.$field = $value;
                self
            }
        )* }
    };
}

setters! {
    min(least: i64) rule = Rule::Min(least);
    range(least: i64, most: i64) rule = Rule::Range(least, most, None);
    range_or(least: i64, most: i64, or: i64) rule = Rule::Range(least, most, Some(or));
    fraction() rule = Rule::Fraction;
    one_of(values: &'static [&'static str]) rule = Rule::OneOf(values);
    one_of_any_case(values: &'static [&'static str]) rule = Rule::OneOfAnyCase(values);
    each_of(values: &'static [&'static str]) rule = Rule::EachOf(values);
    distinct() rule = Rule::Distinct;
    throttled() rule = Rule::Throttled;
    beside(others: &'static [Constraint]) beside = others;
    path() shape = Shape::Path;
    paths() shape = Shape::Paths;
    name() shape = Shape::Name;
    literal() shape = Shape::Literal;
    required() required = true;
    broker() scope = Scope::Broker;
    controller() scope = Scope::Controller;
    per_broker() mode = Mode::PerBroker;
    cluster_wide() mode = Mode::ClusterWide;
    pool() mode = Mode::Pool;
    listener_limit() mode = Mode::ListenerLimit;
    per_mechanism() per_mechanism = true;
    synonyms(names: &'static [&'static str]) synonyms = names;
    broker_key(name: &'static str) broker_key = Some(name);
    unused(why: &'static str) unused = Some(why);
    refused(why: &'static str) refused = Some(why);
    internal() internal = true;
    unlisted() unlisted = true;
}

// Why keys are `unused`, where several subjects say so.
pub(super) const ONE_POOL: &str =
    "one pool, with a thread per CPU, serves sockets, requests and coordinators";
pub(super) const SASL: &str = "Java classes are not loaded";

impl Key {
    const fn new(
        name: &'static [&'static str; 1],
        kind: Kind,
        default: &[&'static str],
        doc: &'static str,
    ) -> Self {
        Self {
            name: name[0],
            doc: doc.trim_ascii_start(),
            kind,
            default: default.first().copied(),
            rule: Rule::Any,
            beside: &[],
            shape: Shape::Plain,
            required: false,
            scope: Scope::Node,
            mode: Mode::ReadOnly,
            per_mechanism: false,
            synonyms: name,
            broker_key: None,
            unused: None,
            refused: None,
            internal: false,
            unlisted: false,
        }
    }

    /// Whether DescribeConfigs shows it even where it is not set.
    pub(in crate::config) const fn is_listed(&self) -> bool {
        !self.internal && !self.unlisted
    }

    /// How it changes. An update of an `unused` key is stored and described, and has no effect.
    #[must_use]
    pub fn changes(&self) -> Mode {
        self.mode
    }

    /// Whether its value must never be shown.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// The keys between whose numbers that of this key of servers must lie, where groups have such
    /// a key, too: `group.share.min.x` and `group.share.max.x` of `group.share.x`.
    #[must_use]
    pub fn bounds(&self) -> (String, String) {
        let at = self.name.match_indices('.').nth(1).map_or(0, |(at, _)| at + 1);
        let (kind, rest) = self.name.split_at(at);
        (format!("{kind}min.{rest}"), format!("{kind}max.{rest}"))
    }
}

/// Makes the table `KEYS` of the rows of one subject, and a struct of the values that modules read.
/// The first lines of `keys` show a row.
macro_rules! keys {
    (
        #[doc = $about:literal]
        pub struct $values:ident;
        $(
            $(#[doc = $doc:literal])+
            $name:literal: $kind:ident($($default:literal)?)$(.$say:ident($($what:expr),*))*
                $(=> $field:ident: $type:ty)?;
        )+
    ) => {
        #[doc = $about]
        #[derive(Debug, Clone, PartialEq)]
        pub struct $values { $($(
            #[doc = concat!("`", $name, "`.")]
            pub $field: $type,
        )?)+ }

        impl $values {
            /// What the values of the keys amount to; `None` is Kafka's null.
            #[must_use]
            pub fn read(value: impl Fn(&str) -> Option<$crate::config::value::Value>) -> Self {
                Self { $($(
                    $field: $crate::config::value::FromValue::from_value(value($name)),
                )?)+ }
            }
        }

        /// What holds where nobody says anything.
        impl Default for $values {
            fn default() -> Self {
                let key = |name: &str| KEYS.iter().find(|key| key.name == name);
                Self::read(|name| key(name).and_then($crate::config::value::Value::default_of))
            }
        }

        keys! { $(
            $(#[doc = $doc])+
            $name: $kind($($default)?)$(.$say($($what),*))*;
        )+ }
    };
    ($(
        $(#[doc = $doc:literal])+
        $name:literal: $kind:ident($($default:literal)?)$(.$say:ident($($what:expr),*))*;
    )+) => {
        /// The rows.
        pub(in crate::config) const KEYS: &[$crate::config::keys::Key] = &[$(
            $crate::config::keys::Key::$kind(&[$name], &[$(concat!($default))?], concat!($($doc),+))
                $(.$say($($what),*))*,
        )+];
    };
}
pub(super) use keys;
