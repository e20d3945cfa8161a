//! The files that Confluent's clients import without registering them.

use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::{File, FileResolver as _, GoogleFileResolver};

use super::{language, text};

/// Paths without `.proto`, whose directory is the package, and their definitions.
const FILES: [(&str, &str); 20] = [
    (
        "confluent/meta",
        "import 'google/protobuf/descriptor.proto';
         message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
         extend google.protobuf.FileOptions { Meta file_meta = 1088; }
         extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
         extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
         extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
         extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    ("confluent/type/decimal", DECIMAL),
    // The path in the Python, Go and JavaScript clients.
    ("confluent/types/decimal", DECIMAL),
    (
        "google/type/calendar_period",
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3;
         MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    (
        "google/type/color",
        "import 'google/protobuf/wrappers.proto'; message Color { float red = 1; float green = 2;
         float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("google/type/date", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime",
        "import 'google/protobuf/duration.proto'; message DateTime { int32 year = 1;
         int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6;
         int32 nanos = 7;
         oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
         message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "google/type/dayofweek",
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3;
         THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("google/type/decimal", "message Decimal { string value = 1; }"),
    (
        "google/type/expr",
        "message Expr { string expression = 1; string title = 2; string description = 3;
         string location = 4; }",
    ),
    ("google/type/fraction", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval",
        "import 'google/protobuf/timestamp.proto'; message Interval {
         google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng", "message LatLng { double latitude = 1; double longitude = 2; }"),
    (
        "google/type/localized_text",
        "message LocalizedText { string text = 1; string language_code = 2; }",
    ),
    (
        "google/type/money",
        "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "google/type/month",
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4;
         MAY = 5; JUNE = 6; JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11;
         DECEMBER = 12; }",
    ),
    (
        "google/type/phone_number",
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
         oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "google/type/postal_address",
        "message PostalAddress { int32 revision = 1; string region_code = 2;
         string language_code = 3; string postal_code = 4; string sorting_code = 5;
         string administrative_area = 6; string locality = 7; string sublocality = 8;
         repeated string address_lines = 9; repeated string recipients = 10;
         string organization = 11; }",
    ),
    (
        "google/type/quaternion",
        "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
    ),
    (
        "google/type/timeofday",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3;
         int32 nanos = 4; }",
    ),
];

const DECIMAL: &str = "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }";

/// The features of code generators, which files of an edition import. They have the package `pb`.
const FEATURES: [(&str, &str); 3] = [
    (
        "google/protobuf/cpp_features.proto",
        "extend google.protobuf.FeatureSet { optional CppFeatures cpp = 1000; }
         message CppFeatures { enum StringType { STRING_TYPE_UNKNOWN = 0; VIEW = 1; CORD = 2;
         STRING = 3; } optional bool legacy_closed_enum = 1; optional StringType string_type = 2;
         optional bool enum_name_uses_string_view = 3; enum RepeatedType {
         REPEATED_TYPE_UNKNOWN = 0; LEGACY = 1; PROXY = 2; }
         optional RepeatedType repeated_type = 4; }",
    ),
    (
        "google/protobuf/java_features.proto",
        "extend google.protobuf.FeatureSet { optional JavaFeatures java = 1001; }
         message JavaFeatures { enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; DEFAULT = 1;
         VERIFY = 2; } message NestInFileClassFeature { enum NestInFileClass {
         NEST_IN_FILE_CLASS_UNKNOWN = 0; NO = 1; YES = 2; LEGACY = 3; } }
         optional bool legacy_closed_enum = 1; optional Utf8Validation utf8_validation = 2;
         optional bool large_enum = 3; optional bool use_old_outer_classname_default = 4;
         optional NestInFileClassFeature.NestInFileClass nest_in_file_class = 5; }",
    ),
    (
        "google/protobuf/go_features.proto",
        "extend google.protobuf.FeatureSet { optional GoFeatures go = 1002; }
         message GoFeatures { enum APILevel { API_LEVEL_UNSPECIFIED = 0; API_OPEN = 1;
         API_HYBRID = 2; API_OPAQUE = 3; } enum StripEnumPrefix {
         STRIP_ENUM_PREFIX_UNSPECIFIED = 0; STRIP_ENUM_PREFIX_KEEP = 1;
         STRIP_ENUM_PREFIX_GENERATE_BOTH = 2; STRIP_ENUM_PREFIX_STRIP = 3; }
         optional bool legacy_unmarshal_json_enum = 1; optional APILevel api_level = 2;
         optional StripEnumPrefix strip_enum_prefix = 3; message OptimizeModeFeature {
         enum OptimizeMode { OPTIMIZE_MODE_UNSPECIFIED = 0; SPEED = 1; CODE_SIZE = 2; } }
         optional OptimizeModeFeature.OptimizeMode optimize_mode = 4; }",
    ),
];

/// Whether the libraries rely on our definitions in this file, so that no reference replaces it.
pub(super) fn is_fixed(name: &str) -> bool {
    name.starts_with("google/protobuf/") && FEATURES.iter().all(|(path, _)| *path != name)
}

pub(super) fn open(name: &str) -> Option<FileDescriptorProto> {
    if name == language::NAME {
        return Some(language::file());
    }
    if let Some((_, content)) = FEATURES.iter().find(|(path, _)| *path == name) {
        let text = format!("package pb; import '{}'; {content}", language::NAME);
        return text::parse(name, &text).ok();
    }

    let file = match FILES.iter().find(|(path, _)| name.strip_suffix(".proto") == Some(path)) {
        Some((path, content)) => {
            let package = path.rsplit_once('/')?.0.replace("types", "type").replace('/', ".");
            File::from_source(name, &format!("syntax = 'proto3'; package {package}; {content}"))
        }
        None => GoogleFileResolver::new().open_file(name),
    };
    Some(FileDescriptorProto { source_code_info: None, ..file.ok()?.into() })
}

#[test]
fn every_file_compiles() {
    for (path, _) in FILES.into_iter().chain(FEATURES) {
        let path = path.trim_end_matches(".proto");
        let text = format!("syntax = 'proto3'; import '{path}.proto';");
        crate::print_test::compile(crate::Format::Protobuf, &[&text]).check_strictly().unwrap();
    }
}
