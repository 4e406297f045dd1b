//! The tools for which `server add` suggests `--stateful`.

use tollbook_authoring::classify::selects_context;

#[test]
fn a_selection_is_told_from_an_edit_or_a_query() {
    let selections = "switch_database_connection useDatabase browser_navigate select_page \
        git_set_working_dir change_directory connect_to_database cd use";
    let others = "list_databases select_query set_page_title create_directory computer_use \
        browser_select_option get_current_page change_project_name";
    for name in selections.split(' ') {
        assert!(selects_context(name), "{name}");
    }
    for name in others.split(' ') {
        assert!(!selects_context(name), "{name}");
    }
}
